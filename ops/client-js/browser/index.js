// The package's entry point for browsers. Nothing in it takes an API key.

export * from "./inbox-client.js";
export * from "./web-push.js";
