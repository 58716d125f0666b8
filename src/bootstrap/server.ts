// Starts the HTTP server if the settings turn it on. Its libraries are loaded only then.
import { readSmallFile } from '../adapters/files/small-file.ts';
import type { App } from '../app/app.ts';
import { findController } from '../app/system/controller-link.ts';
import type { ServerHandle, ServerLifetime } from '../cli/command.ts';
import type { Controller } from '../core/spec/kinds/controller.ts';
import { parseListenAddress } from '../core/spec/listen-address.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { findDashboardDirectory } from './package-files.ts';
import { parseApi } from './settings/api.ts';
import { tryReadRecord } from './settings/record.ts';

interface ServerConfig {
  readonly api: Controller['api'];
  /** The value of --listen. */
  readonly listen: string | undefined;
}

/** Throws what would keep the server from starting, once the running controller has stopped. */
export async function checkConfiguredServer(deps: Dependencies, { api, listen }: ServerConfig): Promise<void> {
  const settings = parseApi(api, listen);
  if (settings === null) return;
  const controller = findController({ deps });
  // The running controller still listens on the address with which it started.
  const held = controller && parseListenAddress(tryReadRecord(deps.settings.stateDir)?.listen ?? '');
  // systemd creates this folder only while the service runs.
  if (!controller && 'path' in settings.listen && settings.listen.path.startsWith('/run/windlass/')) return;
  const { probeServer } = await import('../server/probe.ts');
  await probeServer(settings, held, { hide: deps.hide, readFile: readSmallFile });
}

export async function startConfiguredServer(
  app: App,
  { redact, hide, settings: { version } }: Dependencies,
  { api, listen }: ServerConfig,
  lifetime: ServerLifetime,
): Promise<ServerHandle | null> {
  const settings = parseApi(api, listen);
  if (settings === null) {
    if (Object.keys(api ?? {}).some((key) => key !== 'publicUrl'))
      lifetime.log({ level: 'warning', message: 'the HTTP server is off: set api.listen, or pass --listen' });
    return null;
  }
  // The lock is checked first. Otherwise a second controller would report that the port is in use, and not that a
  // controller is already running.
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
