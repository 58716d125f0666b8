// The warning about a node whose address is TCP without TLS.

export const describeUnencrypted = (node: string): string =>
  `node ${node} uses TCP without TLS: secrets travel unencrypted, and anyone who can reach the port controls the host`;
