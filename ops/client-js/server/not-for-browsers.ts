// What a bundler gets in place of the client when it builds for a browser. It exports nothing, so
// the build fails before an API key can end up in a page.

throw new Error('"notify-client" needs an API key, and is for servers. In a page, import "notify-client/browser".');

export {};
