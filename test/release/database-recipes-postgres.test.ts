// Dumps and replays PostgreSQL.
import { testRecipes } from './database-recipes.ts';

testRecipes('postgres');
