// Imitates APNs on Node's own HTTP/2 server. Arguments: certificate, its key, the provider's public key.
// It prints its port, then one line of JSON for each request, before it responds, and for each closed connection.
// The payload's "reply" lists what to do with the first, second, ... request for a device token.
const crypto = require("node:crypto");
const fs = require("node:fs");
const http2 = require("node:http2");

const [cert, key, providerKey] = process.argv.slice(2).map((path) => fs.readFileSync(path));
// Like Apple, it allows one stream on a connection until a request has succeeded.
const server = http2.createSecureServer({ cert, key, settings: { maxConcurrentStreams: 1 } });
const attempts = new Map();
const held = [];
let sessions = 0;

function verified(authorization) {
  const [header, claims, signature] = authorization.replace("Bearer ", "").split(".");
  const options = { key: providerKey, dsaEncoding: "ieee-p1363" };
  const signed = Buffer.from(`${header}.${claims}`);
  const parse = (part) => JSON.parse(Buffer.from(part, "base64url"));
  const valid = crypto.verify("sha256", signed, options, Buffer.from(signature, "base64url"));
  return valid ? { header: parse(header), claims: parse(claims) } : null;
}

function respond(stream, reply) {
  if (reply.do === "refuse") return stream.close(http2.constants.NGHTTP2_REFUSED_STREAM);
  if (reply.do === "reset") return stream.close(http2.constants.NGHTTP2_INTERNAL_ERROR);
  if (reply.do === "cut") return stream.session.destroy();
  if (reply.do === "hang") return;
  if (reply.after) return setTimeout(() => respond(stream, {}), reply.after);
  if (reply.do === "exclude") return stream.session.goaway(0, stream.id - 2);
  if (reply.together) {
    if (held.push(stream) === reply.together) held.splice(0).forEach((each) => respond(each, {}));
    return;
  }
  if (reply.do === "goaway") {
    stream.session.last = stream.session.highest;
    stream.session.goaway(0, stream.session.last);
  }
  if (!reply.status && !stream.session.trusted && reply.do !== "goaway") {
    stream.session.trusted = true;
    stream.session.settings({ maxConcurrentStreams: 1000 });
  }
  stream.respond({ ":status": reply.status ?? 200, "apns-id": crypto.randomUUID(), ...reply.headers });
  stream.end(reply.body);
}

server.on("session", (session) => {
  session.number = ++sessions;
  session.on("error", () => {});
  session.on("close", () => fs.writeSync(1, `{"closed":${session.number}}\n`));
});
server.on("stream", (stream, headers) => {
  const chunks = [];
  const session = stream.session.number;
  stream.on("error", () => {});
  stream.on("data", (chunk) => chunks.push(chunk));
  stream.on("end", () => {
    // GOAWAY promises that no later stream is processed.
    if (stream.destroyed || stream.id > stream.session.last) return;
    stream.session.highest = Math.max(stream.session.highest ?? 0, stream.id);
    const payload = JSON.parse(Buffer.concat(chunks));
    const attempt = attempts.get(headers[":path"]) ?? 0;
    attempts.set(headers[":path"], attempt + 1);
    const replies = payload.reply ?? [{}];
    const seen = { session, headers, payload, jwt: verified(headers.authorization) };
    fs.writeSync(1, `${JSON.stringify(seen)}\n`);
    respond(stream, replies[Math.min(attempt, replies.length - 1)]);
  });
});
server.listen(0, "127.0.0.1", () => fs.writeSync(1, `${server.address().port}\n`));
process.stdin.on("end", () => process.exit()).resume();
