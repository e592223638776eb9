// Verifies emails with mailauth. Reads {record, mails} with each mail in base64, and prints the results.
const { dkimVerify } = require("mailauth/lib/dkim/verify");

async function main() {
  const { record, mails } = JSON.parse(require("node:fs").readFileSync(0, "utf8"));
  const results = [];
  for (const mail of mails) {
    const verified = await dkimVerify(Buffer.from(mail, "base64"), { resolver: async () => [[record]] });
    results.push(verified.results[0].status.result);
  }
  console.log(JSON.stringify(results));
}

main();
