// Tests that the rows of a dump are counted alike wherever its chunks end.
import { describe, expect, it } from 'vitest';
import { DUMP_END } from '../../../src/core/databases/recipe.ts';
import { RECIPES } from '../../../src/core/databases/recipes.ts';

const POSTGRES = String.raw`-- Name: it's; Type: DATABASE
CREATE DATABASE "größe" WITH TEMPLATE = template0;
\connect "it's"
CREATE FUNCTION "public"."f"() RETURNS "text" AS $_$ $$
COPY "public"."in_function" ("a") FROM stdin;
$_$;
COMMENT ON TABLE "public"."a" IS 'it''s --
COPY "public"."in_comment" ("a") FROM stdin;
';
COPY "public"."a""b" ("a") FROM stdin;
\\.
\N

${DUMP_END}
\.

COPY "public"."empty"  FROM stdin;
\.
`;

const MYSQL = String.raw`USE "größe";
CREATE TABLE "a""b" (
  "a" text
);
INSERT INTO "a""b" ("a) VALUES (") VALUES ('\\'),('\'),(;');
INSERT INTO "a""b" VALUES
(NULL),
(0x28);
DELIMITER ;;
CREATE PROCEDURE p()
INSERT INTO "in_routine" VALUES (1) ;;
DELIMITER ;
CREATE TABLE "empty" (
`.replaceAll('"', '`');

describe.each([
  { kind: 'postgres', text: POSTGRES, tables: { 'größe.public.a"b': 4, 'größe.public.empty': 0 } },
  { kind: 'mysql', text: MYSQL, tables: { 'größe.a`b': 4, 'größe.empty': 0 } },
] as const)('a dump of $kind', ({ kind, text, tables }) => {
  const dump = Buffer.from(`${text}${DUMP_END}\n`);
  function scan(bytes: Buffer, chunkBytes: number) {
    const scanner = RECIPES[kind].createScanner();
    for (let offset = 0; offset < bytes.length; offset += chunkBytes)
      scanner.push(bytes.subarray(offset, offset + chunkBytes));
    return scanner.finish();
  }

  it('has the same rows in chunks of any size', () => {
    for (let size = 1; size <= dump.length; size++) expect(scan(dump, size)).toEqual(new Map(Object.entries(tables)));
  });

  it('reaches a listener whole, in chunks of any size', () => {
    for (let size = 1; size <= dump.length; size += 7) {
      const parts: Buffer[] = [];
      const scanner = RECIPES[kind].createScanner({
        onStatement: (statement) => parts.push(Buffer.from(statement, 'latin1')),
        onRows: (bytes) => parts.push(bytes),
      });
      for (let offset = 0; offset < dump.length; offset += size) scanner.push(dump.subarray(offset, offset + size));
      scanner.finish();
      expect(Buffer.concat(parts).toString()).toBe(dump.toString());
    }
  });

  it('is incomplete wherever it is cut off', () => {
    for (let end = 0; end < dump.length; end++) expect(scan(dump.subarray(0, end), 64)).toBeNull();
  });
});
