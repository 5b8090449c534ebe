// Runs the simulator beside the page. The first message is the compiled module, all others are requests.
import { instantiate } from "./simulator.js";

onmessage = ({ data: module }) => {
  const simulator = instantiate(module, (progress) => postMessage({ progress }));
  onmessage = async ({ data: { request, file } }) => {
    try {
      postMessage({ answer: (await simulator)(request, file) });
    } catch (error) {
      postMessage({ error: error.message });
    }
  };
};
