// An OpenID provider on loopback. Any password is right, and a login "NAME+GROUP" is in that group.
import Provider from "oidc-provider";

const [port, secret, redirect] = process.argv.slice(2);

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [{ client_id: "notify", client_secret: secret, redirect_uris: [redirect] }],
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  conformIdTokenClaims: false,
  findAccount: (_context, login) => {
    const [name, ...groups] = login.split("+");
    const claims = { sub: login, email: `${name}@example.com`, email_verified: true, groups };
    return { accountId: login, claims: () => claims };
  },
});
provider.listen(Number(port), "127.0.0.1");
