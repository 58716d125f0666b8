// Selects the environment variables that configure a controller, and writes them as the service's environment file.
import { isAbsolute, join } from 'node:path';
import type { Controller } from '../spec/kinds/controller.ts';
import type { Variables } from './contents.ts';
import { listTlsFiles } from './named-paths.ts';

type Environment = Readonly<Record<string, string | undefined>>;

/** The packaged systemd units read this file from the folder of windlass.yaml. */
export const ENVIRONMENT_FILE = 'environment';

const SAVED = /^(?:WINDLASS_\w+|SOPS_AGE_KEY(?:_FILE)?|(?:https?|all|no)_proxy|SSL_CERT_FILE|GIT_SSL_CAINFO)$/i;
/** These variables are not saved. They configure a client, or name a directory whose path the backup records anyway. */
const NOT_SAVED = /^WINDLASS_(?:KIT_PASSPHRASE|STATE|OVERLAY|SERVER|CA_FILE|STATUS_KEY|FORGE\w*)$/;
const S3_VARIABLES = ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY', 'AWS_SESSION_TOKEN'];
const ENGINE_VARIABLES = ['DOCKER_HOST', 'DOCKER_TLS_VERIFY', 'DOCKER_CERT_PATH'];

export function selectVariables(config: Controller | null, env: Environment): Variables {
  const stores = [config?.archives, ...(config?.archives?.replicas ?? [])];
  const usesS3Variables = stores.some((store) => store?.kind === 's3' && !store.credentialsFile && !store.accessKey);
  // The Docker variables are saved only for a remote engine, because a local socket is lost with its host.
  const isEngineRemote = /^(?:ssh|tcp):/.test(env['DOCKER_HOST'] ?? '');
  const named = [
    ...(config?.secrets?.environment ?? []),
    ...(usesS3Variables ? S3_VARIABLES : []),
    ...(isEngineRemote ? ENGINE_VARIABLES : []),
  ];
  const isSaved = (name: string): boolean => !NOT_SAVED.test(name) && (SAVED.test(name) || named.includes(name));
  return Object.fromEntries(
    Object.keys(env)
      .filter(isSaved)
      .sort()
      .flatMap((name) => (env[name] ? [[name, env[name]]] : [])),
  );
}

export const namesPath = (name: string, value: string): boolean =>
  /(?:_FILE|_CAINFO|_CERT_PATH)$/.test(name) && !name.startsWith('WINDLASS_SECRET_') && isAbsolute(value);

export const listVariableFiles = (variables: Variables): readonly string[] =>
  Object.entries(variables).flatMap(([name, value]) =>
    namesPath(name, value) ? (name === 'DOCKER_CERT_PATH' ? listTlsFiles(value) : value) : [],
  );

/** Where sops looks for age keys if no variable names them. */
export function findDefaultSopsKeyFile({ XDG_CONFIG_HOME, HOME }: Environment, isMac: boolean): string | null {
  const directory = XDG_CONFIG_HOME || (HOME && join(HOME, isMac ? 'Library/Application Support' : '.config'));
  return directory ? join(directory, 'sops/age/keys.txt') : null;
}

/** Quotes the values so that both systemd and a shell read them unchanged. */
export const formatEnvironment = (variables: Variables): string =>
  Object.entries(variables)
    .map(
      ([name, value]) => `${name}=${value.includes("'") ? `"${value.replace(/["$`\\]/g, '\\$&')}"` : `'${value}'`}\n`,
    )
    .join('');

/** Reads what `formatEnvironment` writes, and plain `NAME=value` lines. */
export function parseEnvironment(text: string): Variables {
  const assignments = text.matchAll(/^([A-Za-z_]\w*)=(?:'([^']*)'|"((?:\\[\s\S]|[^"\\])*)"|(.*))/gm);
  return Object.fromEntries(
    [...assignments].map(([, name, literal, escaped, plain = '']) => [
      name,
      literal ?? escaped?.replace(/\\(["$`\\])/g, '$1') ?? plain.trim(),
    ]),
  );
}
