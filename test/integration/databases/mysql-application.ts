// A database of MariaDB or MySQL with extreme values, and with the definitions that applications have.
import { type Application, type ColumnType, type Dice, generateTable } from './random-table.ts';

const quote = (text: string): string => `_utf8mb4 x'${Buffer.from(text).toString('hex')}'`;
const column = (type: string, extremes: readonly string[], random?: (dice: Dice) => string): ColumnType => ({
  type,
  extremes,
  ...(random && { random }),
});
const randomText = (dice: Dice): string => quote(dice.text());
const randomBytes = (count: number) => (dice: Dice) => `x'${dice.hex(count)}'`;
const BYTES = 'HEX(CAST(? AS BINARY))';
/** The client shows only six digits of a FLOAT, unless it is converted first. */
const asDouble = (type: ColumnType): ColumnType => ({ ...type, shown: 'CAST(? AS DOUBLE)' });

const TYPES: readonly ColumnType[] = [
  column('tinyint', ['-128', '127']),
  column('mediumint unsigned', ['0', '16777215']),
  column('int', ['-2147483648', '2147483647']),
  column('bigint', ['-9223372036854775808', '9223372036854775807']),
  column('bigint unsigned', ['18446744073709551615'], (dice) => dice.digits(19)),
  column('decimal(65,30)', [`-${'9'.repeat(35)}.${'9'.repeat(30)}`], (dice) => `${dice.digits(35)}.${dice.digits(30)}`),
  asDouble(column('float', ['0.1', '3.40282e38', '1e-38', '19.99'], (dice) => `${dice.digits(3)}.${dice.digits(3)}`)),
  asDouble(column('float(10,2)', ['123456.78', '-0.01'], (dice) => `${dice.digits(7)}.${dice.digits(2)}`)),
  asDouble(column('double', ['1.7976931348623157e308', '5e-324', '-0e0'], (dice) => dice.float(307))),
  asDouble(column('double(20,4)', ['0.0001'], (dice) => `${dice.digits(11)}.${dice.digits(4)}`)),
  column('/*M! uuid */ /*!80000 char(36) */', ["'123e4567-e89b-12d3-a456-426655440000'"]),
  column('/*M! inet6 */ /*!80000 text */', ["'::'", "'::ffff:1.2.3.4'"]),
  column('bit(1)', ['0', '1']),
  column('bit(64)', ['0', '18446744073709551615'], randomBytes(8)),
  column('char(3)', ["''", quote('🍵🍵🍵')]),
  column('varchar(60)', ["''", "'NULL'", "'trailing  '", quote('\0')], randomText),
  column('varchar(60) CHARACTER SET latin1', ["x'818d8f909d'"], randomBytes(60)),
  column('varchar(9) CHARACTER SET ascii', ["x'007f'"]),
  column('text CHARACTER SET utf16', ["''"], randomText),
  column('longtext', ["''", quote(';\nDELIMITER ;;\n')], randomText),
  column('binary(4)', ["''", "x'20'"], randomBytes(4)),
  column('varbinary(40)', ["''", "x'5c27'"], randomBytes(40)),
  column('longblob', ["''", "x'00'"], randomBytes(300)),
  column('date', ["'0000-00-00'", "'0001-01-01'", "'9999-12-31'", "'2021-00-00'", "'2021-02-31'"]),
  column(
    'datetime(6)',
    ["'0000-00-00'", "'9999-12-31 23:59:59.999999'"],
    (dice) => `'2021-03-28 02:30:00.${dice.digits(6)}'`,
  ),
  column('timestamp(6) NULL', ['0', "'1970-01-01 00:00:01'", "'2038-01-19 03:14:07.999999'"]),
  column('time(6)', ["'-838:59:59'", "'838:59:59'", "'-00:00:00.000001'"]),
  column('year', ['0', '1901', '2155']),
  { ...column("enum('2','1','it''s')", ["'2'", "'1'", '3', "'invalid'"]), shown: '? + 0' },
  { ...column("set('2','1','c')", ["''", "'1'", '7']), shown: '? + 0' },
  column('json', ["'null'", "'[18446744073709551615, 1.0]'"], (dice) =>
    quote(JSON.stringify({ a: dice.text(), b: Number(dice.float(9)) })),
  ),
  column(
    'geometry',
    ["ST_GeomFromText('LINESTRING(0 0, 1e-300 1e300)')"],
    (dice) => `POINT(${dice.float(9)}, ${dice.float(9)})`,
  ),
];

const DEFINITIONS = `
CREATE TABLE zones (name varchar(9) PRIMARY KEY); INSERT INTO zones VALUES ('north');
CREATE TABLE people (
  id int AUTO_INCREMENT PRIMARY KEY, name varchar(20) UNIQUE, zone varchar(9), secret int INVISIBLE, notes text,
  folded varchar(20) AS (LOWER(name)) STORED, letters int AS (CHAR_LENGTH(name)) VIRTUAL,
  FULLTEXT (notes), INDEX (letters), CONSTRAINT known_zone FOREIGN KEY (zone) REFERENCES zones (name), CONSTRAINT named CHECK (name <> '')
);
INSERT INTO people (id, name, zone, secret) VALUES (0, 'Zoë', 'north', 7), (90, 'gone', NULL, NULL); DELETE FROM people WHERE id = 90;
/*M! SET check_constraint_checks = 0 */; /*M! INSERT INTO people (name) VALUES ('') */;
CREATE TABLE visits (day int) PARTITION BY RANGE (day) (PARTITION p0 VALUES LESS THAN (10)); INSERT INTO visits VALUES (1);
SET innodb_strict_mode = 0;
CREATE TABLE form (${Array.from({ length: 40 }, (_, index) => `f${index} text`).join(', ')}) ROW_FORMAT = COMPACT;
/*M! CREATE SEQUENCE tickets NOCACHE */; /*M! DO NEXTVAL(tickets) */;
CREATE FUNCTION shout(words text) RETURNS text DETERMINISTIC RETURN CONCAT(UPPER(words), ';');
CREATE PROCEDURE forget() DELETE FROM people;
CREATE TRIGGER stamp BEFORE INSERT ON people FOR EACH ROW SET NEW.notes = 'by the trigger';
CREATE VIEW shouted AS SELECT shout(name) AS name FROM people;
CREATE SQL SECURITY INVOKER VIEW a_view_of_a_view AS SELECT * FROM shouted;
GRANT SELECT (name), INSERT ON people TO clerk WITH GRANT OPTION; GRANT EXECUTE ON FUNCTION shout TO clerk;
GRANT PROCESS ON *.* TO clerk; GRANT SHOW VIEW ON wide.* TO clerk;
`;

const CONTENTS = `
SELECT *, secret FROM people ORDER BY id; SELECT * FROM visits; SELECT * FROM a_view_of_a_view ORDER BY 1;
/*M! SELECT * FROM tickets */;
SELECT table_name, column_name, column_type, collation_name, column_default, extra FROM information_schema.columns
  WHERE table_schema = 'wide' ORDER BY 1, 2;
SELECT table_name, constraint_name, constraint_type FROM information_schema.table_constraints WHERE table_schema = 'wide' ORDER BY 1, 2;
SELECT table_name, index_name, column_name FROM information_schema.statistics WHERE table_schema = 'wide' ORDER BY 1, 2;
SHOW CREATE TABLE visits; SHOW CREATE VIEW a_view_of_a_view; SHOW CREATE FUNCTION shout; SHOW CREATE PROCEDURE forget;
SELECT action_statement FROM information_schema.triggers WHERE trigger_schema = 'wide';
SHOW GRANTS FOR clerk; SHOW CREATE USER clerk;
`;

const connect = "USE wide; SET time_zone = '+00:00', sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO';\n";

const LOSSY: readonly ColumnType[] = [
  asDouble(column('float', ['123456.78'], (dice) => dice.float(37))),
  column('varchar(9) CHARACTER SET cp1250', ["x'81'"], randomBytes(9)),
  column("enum('🍵','🍺')", ['1', '2']),
  column('json', ['JSON_ARRAY(1.10, 0.123456789012345678901234567890)']),
];

export const MYSQL_APPLICATION: Application = {
  connect,
  generate(dice) {
    const table = generateTable('extremes', TYPES, BYTES, dice);
    return {
      fill: `DROP DATABASE IF EXISTS wide; DROP USER IF EXISTS clerk;
CREATE USER clerk IDENTIFIED BY 'counter' WITH MAX_USER_CONNECTIONS 3; CREATE DATABASE wide;
${connect}${table.fill}${DEFINITIONS}`,
      contents: `${connect}${table.contents}${CONTENTS}`,
    };
  },
  generateLossy: (dice) =>
    LOSSY.map((type) => {
      const { fill, contents } = generateTable('lossy', [type], BYTES, dice);
      return { subject: type.type, fill: connect + fill, contents: connect + contents };
    }),
  use: `ALTER TABLE visits ADD PARTITION (PARTITION p1 VALUES LESS THAN (20)); INSERT INTO visits VALUES (11);
INSERT INTO people (name) VALUES ('new'); INSERT INTO form (f0) VALUES ('first'); /*M! DO NEXTVAL(tickets) */;
ALTER USER clerk IDENTIFIED BY 'rotated';`,
  migrate: 'CREATE INDEX by_secret ON people (secret);',
  violate:
    'CREATE TABLE broken (n int, CONSTRAINT broken_key UNIQUE (n)); INSERT INTO broken VALUES (4711001), (4711002);',
  // That is how a released version has dumped two FLOAT values that differ in their seventh digit.
  damage: (dump) => dump.replace('(4711002)', '(4711001)'),
  skipped: [/^ALTER TABLE `wide`.`broken` ADD UNIQUE KEY `broken_key`/],
};
