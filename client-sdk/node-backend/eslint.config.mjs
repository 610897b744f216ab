import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import typed from "typescript-eslint";

const globals = ["Buffer", "URL", "clearTimeout", "console", "process", "setTimeout"];

export default defineConfig(
  { ignores: ["dist", "src/protocol", "**/.next"] },
  js.configs.recommended,
  { languageOptions: { globals: Object.fromEntries(globals.map((name) => [name, "readonly"])) } },
  { files: ["**/*.ts"], extends: [typed.configs.strictTypeChecked], languageOptions: { parserOptions: { projectService: true } } },
  { files: ["src/**/*.ts"], ignores: ["src/internals.ts"], rules: { "no-restricted-syntax": ["error", {
    selector: "Identifier[name=/^_[a-z]/][name!='_placeholder']:not(ImportSpecifier > *)", message: "Private APIs belong in src/internals.ts.",
  }] } },
  // As the manuals of NestJS and Next.js have it.
  { files: ["examples/nest.ts"], extends: [typed.configs.base], rules: {
    "@typescript-eslint/no-extraneous-class": "off", "@typescript-eslint/no-unsafe-class-instance-assignment": "off",
  } },
  { files: ["examples/next/app/*.js"], languageOptions: { parserOptions: { ecmaFeatures: { jsx: true } } }, rules: { "no-unused-vars": "off" } },
);
