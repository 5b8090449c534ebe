// The page's side of a worker. Each run has its own, so that it can always be stopped, which frees its memory.

let compiled;

/** Returns the bytes of a file beside the page. */
export const load = async (name) => {
  const response = await fetch(name);
  if (!response.ok) throw new Error(`${name} cannot be loaded: the server answers ${response.status}`);
  return new Uint8Array(await response.arrayBuffer());
};

/** The module is stored with xz: many servers would not compress it at all, and gzip leaves it half as large again. */
const compile = async () => {
  const packed = new Blob([await load("lab.wasm.xz")]).stream();
  const unpacked = new globalThis["xz-decompress"].XzReadableStream(packed);
  return WebAssembly.compile(await new Response(unpacked).arrayBuffer());
};

/** Starts a worker. `ask` returns answers in the order of the requests, and none after `close`. */
export const connect = (onProgress) => {
  const worker = new Worker("worker.js", { type: "module" });
  const waiting = [];
  let failure;
  worker.onerror = () => {
    failure = { error: "worker.js cannot be started: reload the page" };
    waiting.splice(0).forEach((resolve) => resolve(failure));
  };
  worker.onmessage = ({ data }) => ("progress" in data ? onProgress(data.progress) : waiting.shift()(data));
  compiled ??= compile();
  compiled.catch(() => { compiled = undefined; });
  const ready = compiled.then((module) => worker.postMessage(module));
  const ask = async (request, file) => {
    await ready;
    worker.postMessage({ request, file });
    const { answer, error } = failure ?? await new Promise((resolve) => waiting.push(resolve));
    if (error) throw new Error(error);
    return answer;
  };
  return { ask, close: () => worker.terminate() };
};
