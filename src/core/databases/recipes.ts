// Maps each kind of database to its recipe: the scripts and parsers with which Windlass dumps and restores it.
import { MARIADB, MYSQL } from './mysql.ts';
import { POSTGRES } from './postgres.ts';
import type { DatabaseKind, Recipe } from './recipe.ts';

export const RECIPES: Readonly<Record<DatabaseKind, Recipe>> = { postgres: POSTGRES, mariadb: MARIADB, mysql: MYSQL };
