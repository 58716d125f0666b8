// Maps each kind of database to its recipe: the scripts and parsers with which Windlass dumps and restores it.
import { MARIADB, MYSQL } from './mysql.ts';
import { POSTGRES } from './postgres.ts';

/** An image that fits several recipes gets the first. */
export const RECIPES = { postgres: POSTGRES, mariadb: MARIADB, mysql: MYSQL } as const;
export type DatabaseKind = keyof typeof RECIPES;
export const DATABASE_KINDS = Object.keys(RECIPES) as readonly DatabaseKind[];

export interface Database {
  readonly service: string;
  readonly kind: DatabaseKind;
}
