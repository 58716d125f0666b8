// Parses the address on which the controller's HTTP server listens.

export type ListenAddress = { readonly host: string; readonly port: number } | { readonly path: string };

const MAX_PORT = 65_535;

/** A bare port means loopback, and `:PORT` all interfaces, which gives an empty host. Returns null if invalid. */
export function parseListenAddress(text: string): ListenAddress | null {
  if (/^unix:\/\S+$/.test(text)) return { path: text.replace(/^unix:\/+/, '/') };
  const match = /^(?:(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9.-]*)):)?(\d{1,5})$/.exec(text);
  if (!match || Number(match[3]) > MAX_PORT) return null;
  return { host: match[1] ?? match[2] ?? '127.0.0.1', port: Number(match[3]) };
}

export function formatListenAddress(address: ListenAddress): string {
  if ('path' in address) return `unix:${address.path}`;
  return `${address.host.includes(':') ? `[${address.host}]` : address.host}:${address.port}`;
}
