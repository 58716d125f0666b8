// Proposes commands that start a database's own client in its container. A password is never part of one: the
// container's shell reads it from the variable or file that the image was given.
import type { DatabaseKind } from '../databases/recipe.ts';

export interface ClientCommand {
  /** Further arguments go to the client. */
  readonly command: readonly string[];
  /** The account in the container, if the service's own cannot log in. */
  readonly user?: string;
}

export interface ClientInput {
  readonly environment: Readonly<Record<string, string | null>>;
  /**
   * Whether the output would mask this user or database name. The command then reads it from its variable, like a
   * password.
   */
  isSecret(value: string): boolean;
}

interface Setting {
  /**
   * Shell text, such as `$POSTGRES_USER`, that expands to the value when the container's shell reads it in double
   * quotes.
   */
  readonly expansion: string;
  /** The value itself, if it may be printed. */
  readonly literal?: string;
}

/** The arguments with which a client only logs in and exits. */
export const toLoginTest = (kind: DatabaseKind): readonly string[] =>
  kind === 'postgres' ? ['-w', '-c', 'SELECT 1'] : ['-e', 'SELECT 1'];

/** Whether a client's error means that the server is still starting, and not that the login is wrong. */
export const isServerStarting = (output: string): boolean =>
  /ERROR 200[23]|starting up|not yet accepting|shutting down|Is the server running/.test(output);

/** Lists the shortest command first. Only the running server can tell which of them work. */
export const listClientCommands = (kind: DatabaseKind, input: ClientInput): readonly ClientCommand[] =>
  kind === 'postgres' ? listPsqlCommands(input) : listMysqlCommands(kind, input);

function findSetting({ environment, isSecret }: ClientInput, ...names: readonly string[]): Setting | undefined {
  for (const name of names) {
    const value = environment[name];
    if (value)
      return { expansion: `$${name}`, ...(/^\w[\w.-]*$/.test(value) && !isSecret(value) && { literal: value }) };
    if (environment[`${name}_FILE`]) return { expansion: `$(cat "$${name}_FILE")` };
  }
  return undefined;
}

/** `lastArgs` is shell text that follows the user's own arguments. */
function withVariables(
  variables: Readonly<Record<string, Setting | undefined>>,
  command: readonly string[],
  lastArgs = '',
): readonly string[] {
  const assignments = Object.entries(variables).flatMap(([name, setting]) =>
    setting ? `${name}="${setting.expansion}"` : [],
  );
  if (assignments.length === 0 && lastArgs === '') return command;
  const exported = assignments.length > 0 ? `export ${assignments.join(' ')}; ` : '';
  return ['sh', '-c', `${exported}exec "$@"${lastArgs}`, 'sh', ...command];
}

function listPsqlCommands(input: ClientInput): readonly ClientCommand[] {
  const user = findSetting(input, 'POSTGRES_USER', 'POSTGRESQL_USERNAME');
  const password = findSetting(input, 'POSTGRES_PASSWORD', 'POSTGRESQL_PASSWORD');
  const initial = findSetting(input, 'POSTGRES_DB', 'POSTGRESQL_DATABASE');
  const build = (database: Setting | undefined, secret: Setting | undefined): readonly string[] =>
    withVariables(
      {
        PGUSER: user?.literal ? undefined : user,
        PGDATABASE: database?.literal ? undefined : database,
        PGPASSWORD: secret,
      },
      [
        'psql',
        ...(user && !user.literal ? [] : ['-U', user?.literal ?? 'postgres']),
        ...(database?.literal ? ['-d', database.literal] : []),
      ],
    );
  // The first database may have been dropped or renamed since the server was initialized.
  return [initial, { expansion: 'postgres', literal: 'postgres' }].flatMap((database) => [
    { command: build(database, undefined) },
    ...(password ? [{ command: build(database, password) }] : []),
    // `peer` authentication goes by the account in the container.
    { command: build(database, undefined), user: 'postgres' },
  ]);
}

function listMysqlCommands(kind: DatabaseKind, input: ClientInput): readonly ClientCommand[] {
  const find = (name: string): Setting | undefined => findSetting(input, `MARIADB_${name}`, `MYSQL_${name}`);
  const root = { expansion: 'root', literal: 'root' };
  const user = find('USER');
  const logins: readonly { readonly account: Setting; readonly password?: Setting | undefined }[] = [
    { account: root, password: find('ROOT_PASSWORD') },
    ...(user ? [{ account: user, password: find('PASSWORD') }] : []),
    ...(find('ROOT_PASSWORD') ? [{ account: root }] : []),
  ];
  const database = find('DATABASE')?.literal;
  // MariaDB 11 has only the new name of the client, and early versions of 10 only the old one.
  const clients = kind === 'mariadb' ? ['mariadb', 'mysql'] : ['mysql', 'mariadb'];
  return clients.flatMap((client) =>
    logins.flatMap(({ account, password }) =>
      [...(database ? [['-D', database]] : []), []].map((selection) => ({
        command: withVariables(
          { MYSQL_PWD: password },
          [client, ...(account.literal ? ['-u', account.literal] : []), ...selection],
          account.literal ? '' : ` -u "${account.expansion}"`,
        ),
      })),
    ),
  );
}
