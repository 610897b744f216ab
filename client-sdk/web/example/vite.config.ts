import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";
import { mockServer } from "./server/mock.ts";

export default defineConfig({
  plugins: [react(), { name: "mock-server", configureServer: mockServer, configurePreviewServer: mockServer }],
  server: { host: "127.0.0.1", strictPort: true },
  // In this repository, @roomcast/client is a link to a folder with its own copy of React.
  resolve: { dedupe: ["react"] },
});
