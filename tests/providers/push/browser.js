// Does the part of a push service and a browser, with Node's crypto and npm's http_ece.
// It reads a request as JSON, verifies its VAPID token, and decrypts its body.
const crypto = require("node:crypto");
const fs = require("node:fs");
const ece = require("http_ece");

const { authorization, body, privateKey, authSecret } = JSON.parse(fs.readFileSync(0));
const bytes = (text) => Buffer.from(text, "base64url");

const [, header, claims, signature, k] = authorization.match(/^vapid t=(.+)\.(.+)\.(.+), k=(.+)$/);
const [x, y] = [1, 33].map((start) => bytes(k).subarray(start, start + 32).toString("base64url"));
const key = { key: { kty: "EC", crv: "P-256", x, y }, format: "jwk", dsaEncoding: "ieee-p1363" };
const valid = crypto.verify("sha256", Buffer.from(`${header}.${claims}`), key, bytes(signature));

const browser = crypto.createECDH("prime256v1");
browser.setPrivateKey(bytes(privateKey));
const text = ece.decrypt(bytes(body), { version: "aes128gcm", privateKey: browser, authSecret });
console.log(JSON.stringify({ valid, k, claims: JSON.parse(bytes(claims)), text: text.toString() }));
