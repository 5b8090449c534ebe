// The page of an execution.
import { byId } from "./elements.js";
import { fitOutput, showOutput } from "./output.js";

fitOutput();
await showOutput(byId("source").dataset);
