// Turns numbers from fast-check into choices. A step chooses when it runs, among what the project has at that time.
import * as fc from 'fast-check';

const RANGE = 10_000;

export class Choices {
  readonly #numbers: readonly number[];
  #used = 0;

  constructor(numbers: readonly number[]) {
    this.#numbers = numbers;
  }

  /** Shrinking leads to the first option, so list the simplest one first. */
  pick<const T>(options: readonly T[]): T {
    if (options.length === 0) throw new Error('there is nothing to choose from');
    return options[Math.floor((this.#next() / RANGE) * options.length)]!;
  }

  /** Shrinking leads to false. */
  chance(probability: number): boolean {
    return this.#next() >= RANGE * (1 - probability);
  }

  #next(): number {
    return this.#numbers[this.#used++ % this.#numbers.length]!;
  }
}

export const arbitraryNumbers = (count: number): fc.Arbitrary<number[]> =>
  fc.array(fc.nat(RANGE - 1), { minLength: count, maxLength: count });
