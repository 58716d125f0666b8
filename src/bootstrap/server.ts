// Starts the HTTP server if the settings turn it on. Its libraries are loaded only then.
import { readSmallFile } from '../adapters/files/small-file.ts';
import type { App } from '../app/app.ts';
import { type Flags, type ServerHandle, type ServerLifetime, textFlag } from '../cli/command.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { findDashboardDirectory } from './package-files.ts';
import { parseApi } from './settings/api.ts';
import { readConfigFile } from './settings/config-file.ts';

export async function startConfiguredServer(
  app: App,
  { redact, hide, settings: { version } }: Dependencies,
  flags: Flags,
  lifetime: ServerLifetime,
): Promise<ServerHandle | null> {
  const api = (await readConfigFile(textFlag(flags, 'config')))?.api;
  const settings = parseApi(api, textFlag(flags, 'listen'));
  if (settings === null) {
    if (Object.keys(api ?? {}).some((key) => key !== 'publicUrl'))
      lifetime.log({ level: 'warning', message: 'the HTTP server is off: set api.listen, or pass --listen' });
    return null;
  }
  // A second controller would otherwise report the first one's port, and not its lock.
  await app.system.requireNoController();
  const { startServer } = await import('../server/server.ts');
  const identityProvider =
    settings.oidc && (await import('../adapters/oidc/identity-provider.ts')).createIdentityProvider(settings.oidc);
  return startServer({
    ...lifetime,
    ...(identityProvider && { identityProvider }),
    app,
    settings,
    version,
    redact,
    hide,
    readFile: readSmallFile,
    dashboardDirectory: findDashboardDirectory(),
  });
}
