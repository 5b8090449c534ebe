// Calls the WebAssembly module. ../src/exports.rs is the other side, and ../src/lib.rs describes the requests.

/** Starts the compiled `module`. Returns a function that answers a request, or throws its error. */
export const instantiate = async (module, progressed = () => {}) => {
  let answer, panic;
  const bytes = (address, length) => new Uint8Array(exports.memory.buffer, address >>> 0, length);
  const text = (address, length) => new TextDecoder().decode(bytes(address, length));
  const imports = {
    lab: {
      answered: (...range) => { answer = JSON.parse(text(...range)); },
      panicked: (...range) => { panic = text(...range); },
      progressed,
    },
  };
  // Libraries import the browser's clock and random numbers. A simulation must never use them.
  for (const { module: from, name } of WebAssembly.Module.imports(module)) {
    (imports[from] ??= {})[name] ??= () => { throw new Error(`it has called ${name}`); };
  }
  const { exports } = await WebAssembly.instantiate(module, imports);

  return (request, file = new Uint8Array()) => {
    const json = new TextEncoder().encode(JSON.stringify(request));
    try {
      const length = json.length + file.length;
      const input = bytes(exports.reserve(length), length);
      input.set(json);
      input.set(file, json.length);
      exports.answer(json.length);
    } catch (error) {
      throw new Error(`the simulator has stopped: ${panic ?? `${error.message} (it may be out of memory)`}`);
    }
    if (answer.error) throw new Error(answer.error);
    return answer;
  };
};
