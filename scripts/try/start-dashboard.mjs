// Turns on the dashboard for `npm start`: builds it, picks a loopback port, generates a token and prints the address.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { log, root, run, SetUpError, userFolder } from '../setup/set-up.mjs';

const PREFERRED_PORT = 8470;

/** Returns the flags to add to `windlass run`. The user's own address and operator token take precedence. */
export async function prepareDashboard(cliArgs) {
  const options = { config: { type: 'string' }, listen: { type: 'string' } };
  const { values } = parseArgs({ args: cliArgs, options, strict: false });
  if (values.once) return [];
  const code = await run(process.execPath, [path.join(root, 'scripts/build/dashboard.mjs')]);
  if (code !== 0) throw new SetUpError('start: the dashboard does not build', code);

  const api = await readApiSettings(values.config ?? 'windlass.yaml');
  // Such settings decide who has access, and the controller logs their address.
  if (api.listen !== undefined) return [];
  const listen = values.listen ?? `127.0.0.1:${await findPort()}`;
  const hasToken = api.tokenFile || process.env.WINDLASS_API_TOKEN || process.env.WINDLASS_API_TOKEN_FILE;
  const token = hasToken ? null : randomBytes(24).toString('base64url');
  if (token) process.env.WINDLASS_API_TOKEN = token;
  if (/^(127\.0\.0\.1|localhost):[1-9]\d*$/.test(listen))
    log(`start: dashboard at ${api.tls ? 'https' : 'http'}://${listen}/${token ? `#token=${token}` : ''}`);
  else if (token) log(`start: the dashboard's token is ${token}`);
  return values.listen === undefined ? ['--listen', listen] : [];
}

async function readApiSettings(file) {
  const { parse } = await import('yaml');
  try {
    return parse(readFileSync(path.resolve(userFolder(), file), 'utf8'))?.api ?? {};
  } catch {
    // The file is optional, and the controller reports one that is invalid.
    return {};
  }
}

async function findPort(port = PREFERRED_PORT) {
  const server = createServer();
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    return server.address().port;
  } catch (error) {
    if (port === 0) throw error;
    return await findPort(0);
  } finally {
    server.close();
  }
}
