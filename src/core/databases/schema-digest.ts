// Digests the definitions in a dump. Two dumps with the same digest differ only in what ordinary use changes, such as
// rows and counters, so a successful replay of one is evidence that the other can be replayed too.
import { createHash } from 'node:crypto';
import { QUALIFIED_NAME } from './postgres-scanner.ts';
import type { SchemaDigester } from './recipe.ts';

const hash = (text: string): string => createHash('sha256').update(text, 'latin1').digest('hex');
const hashAll = (hashes: Iterable<string>): string => hash([...new Set(hashes)].sort().join());

/** Comments, commands of psql, the values of sequences, and large objects with their transactions. */
const POSTGRES_NOISE =
  /^(?:\n|--|\\|SET |SELECT pg_catalog\.|BEGIN;|COMMIT;|(?:ALTER|COMMENT ON|(?:GRANT|REVOKE) [A-Z, ]+ ON) LARGE OBJECT )/;
const ATTACH_PARTITION = new RegExp(
  `^ALTER (?:TABLE ONLY|INDEX) ${QUALIFIED_NAME} ATTACH PARTITION (${QUALIFIED_NAME})`,
);
const QUALIFIED_NAMES = new RegExp(QUALIFIED_NAME, 'g');

export class PostgresDigester implements SchemaDigester {
  readonly #statements: { readonly hash: string; readonly names: readonly string[] }[] = [];
  /** The partitions and their indexes. A dump defines each as a table of its own, and attaches it later. */
  readonly #partitions = new Set<string>();
  #database = '';

  onStatement(text: string): void {
    if (POSTGRES_NOISE.test(text)) return;
    if (text.startsWith('CREATE DATABASE ')) this.#database = hash(text);
    const qualify = (name: string): string => hash(this.#database + name);
    const [, partition] = ATTACH_PARTITION.exec(text) ?? [];
    if (partition) this.#partitions.add(qualify(partition));
    const definition = text.startsWith('ALTER ROLE ') ? text.replace(/ (?:PASSWORD|VALID UNTIL) '[^']*'/g, '') : text;
    // A view or function that mentions a partition is still part of the schema.
    const isCode = /^CREATE (?:OR REPLACE |MATERIALIZED )?(?:VIEW|FUNCTION|PROCEDURE) /.test(text);
    const names = isCode ? [] : [...new Set(text.match(QUALIFIED_NAMES))].map(qualify);
    this.#statements.push({ hash: qualify(definition), names });
  }

  finish(): string {
    return hashAll(
      this.#statements.flatMap(({ hash, names }) => (names.some((name) => this.#partitions.has(name)) ? [] : hash)),
    );
  }
}

/** Comments, rows with their locks and their closing semicolon, and the values of sequences. */
const MYSQL_NOISE = /^(?:\n|--|;|INSERT |REPLACE |(?:SELECT|DO) SETVAL\(|(?:UN)?LOCK TABLES)/;

export class MysqlDigester implements SchemaDigester {
  readonly #hashes = new Set<string>();
  #database = '';

  onStatement(text: string): void {
    if (MYSQL_NOISE.test(text)) return;
    if (text.startsWith('USE ')) this.#database = text;
    const definition = text.startsWith('CREATE TABLE ')
      ? text.replace(/ AUTO_INCREMENT=\d+/, '').replace(/\n[ (]?(?:PARTITION (?!BY )|PARTITIONS \d).*/s, '')
      : text;
    this.#hashes.add(hash(this.#database + definition));
  }

  finish(): string {
    return hashAll(this.#hashes);
  }
}
