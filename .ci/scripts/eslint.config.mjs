import js from "@eslint/js";

const known = ["WebSocket", "URL", "location", "io", "setTimeout", "clearTimeout"];

export default [
  js.configs.recommended,
  // tsc knows the names of a browser that these use.
  { files: ["**/node/console/**", "**/node/demo/chat/**"], rules: { "no-undef": "off" } },
  { languageOptions: { globals: Object.fromEntries(known.map((name) => [name, "readonly"])) } },
];
