// Generates tables of extreme values from a seed, for any kind of server.

export class Dice {
  #state: number;

  constructor(seed: number) {
    this.#state = seed;
  }

  /** Returns a whole number from 0 up to, but not including, `limit`. */
  roll(limit: number): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * limit);
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.roll(items.length)]!;
  }

  digits(count: number): string {
    return Array.from({ length: count }, () => this.roll(10)).join('');
  }

  hex(bytes: number): string {
    return Buffer.from(Array.from({ length: bytes }, () => this.roll(256))).toString('hex');
  }

  /** A number with more digits than any floating-point type keeps. */
  float(maxExponent: number): string {
    return `${this.pick(['', '-'])}${1 + this.roll(9)}.${this.digits(18)}e${this.roll(2 * maxExponent) - maxExponent}`;
  }

  /** Text of the characters that end a value, a row, a statement or a dump. */
  text(): string {
    const pieces = [
      "'",
      '"',
      '`',
      '\\',
      '\n',
      '\r',
      '\t',
      '\x1a',
      '\\.',
      '\\N',
      ';',
      '),(',
      '--',
      '/*',
      '$$',
      ' ',
      'ß',
      '🍵',
      '\ufeff',
    ];
    return Array.from({ length: this.roll(12) }, () => this.pick(pieces)).join('');
  }
}

export interface ColumnType {
  readonly type: string;
  /** SQL expressions. Every table has all of them. */
  readonly extremes: readonly string[];
  readonly random?: (dice: Dice) => string;
  /** Shows a value exactly, with `?` for the column. The server's default is used otherwise. */
  readonly shown?: string;
}

export interface RandomTable {
  readonly fill: string;
  /** Shows each value on a line of its own, so that a difference names its type. */
  readonly contents: string;
}

const ROWS = 24;

export function generateTable(name: string, types: readonly ColumnType[], shown: string, dice: Dice): RandomTable {
  const columns = types.map((type, index) => {
    const values = ['NULL', ...type.extremes];
    while (values.length < ROWS) values.push(type.random?.(dice) ?? dice.pick(type.extremes));
    const shuffled = values.map((value) => ({ value, place: dice.roll(1e9) })).sort((a, b) => a.place - b.place);
    return { ...type, name: `c${index}`, values: shuffled.map(({ value }) => value) };
  });
  const rows = Array.from(
    { length: ROWS },
    (_, id) => `(${id}, ${columns.map(({ values }) => values[id]).join(', ')})`,
  );
  return {
    fill: `CREATE TABLE ${name} (id int PRIMARY KEY, ${columns.map(({ name, type }) => `${name} ${type}`).join(', ')});
INSERT INTO ${name} VALUES ${rows.join(',\n')};\n`,
    contents: columns
      .map(
        (column) =>
          `SELECT '${column.type.replace(/['*]/g, '')}', id, ${(column.shown ?? shown).replaceAll('?', column.name)} FROM ${name} ORDER BY id;\n`,
      )
      .join(''),
  };
}

/** A database `wide` with what applications define, and the queries with which the server's own client shows all of it. */
export interface Application {
  generate(dice: Dice): RandomTable;
  /** Tables with values that a dump cannot hold. Each is named `lossy`. */
  generateLossy(dice: Dice): readonly (RandomTable & { readonly subject: string })[];
  /** Changes what ordinary use changes, and adds a partition. */
  readonly use: string;
  readonly migrate: string;
  /** Leaves a table `broken` of two rows, which violate its index `broken_key`. */
  readonly violate: string;
  /** Makes the dump violate the index, for a server that never lets its own rows do so. */
  readonly damage?: (dump: string) => string;
  /** What a replay that goes past failures lists afterwards. */
  readonly skipped: readonly RegExp[];
  /** Switches the client to the database. */
  readonly connect: string;
}
