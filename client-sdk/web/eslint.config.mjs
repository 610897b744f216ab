import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import typed from "typescript-eslint";

export default defineConfig(
  { ignores: ["**/dist"] },
  js.configs.recommended,
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
  { files: ["**/*.ts", "**/*.tsx"], extends: [typed.configs.recommended] },
  {
    files: ["src/**/*.ts"],
    extends: [typed.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
  },
);
