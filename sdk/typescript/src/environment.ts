// SPDX-License-Identifier: MPL-2.0

// The environment variables of Vault and OpenBao. The rule is that of sdk/vaultclient.

/**
 * Returns VAULT_<name>, or else BAO_<name>, unless this may be about another server. `given` is the
 * address of Vault that the program names, if it does.
 */
export function variable(name: string, given?: string): string | undefined {
  return read(`VAULT_${name}`) || (baoCounts(name, given) && read(`BAO_${name}`)) || undefined;
}

/** Returns a variable without the line break that a file or a Kubernetes secret leaves at its end. */
function read(name: string): string | undefined {
  return process.env[name]?.trim();
}

function baoCounts(name: string, given?: string): boolean {
  const [VAULT_ADDR, VAULT_AGENT_ADDR, BAO_ADDR] = ["VAULT_ADDR", "VAULT_AGENT_ADDR", "BAO_ADDR"].map(read);
  const variables = [VAULT_ADDR, VAULT_AGENT_ADDR].filter((value) => value);
  const addresses = given ? [given] : variables;
  if (addresses.length === 0) return true;
  const plain = (address?: string) => (address ?? "").replace(/\/+$/, "");
  const same = addresses.some((address) => plain(address) === plain(BAO_ADDR));
  return name.startsWith("TOKEN") ? same || !BAO_ADDR : same && variables.length === 0;
}
