// The types of the bundle are those of its source.
export * from "../../../../tests/page/tools/codemirror.js";
