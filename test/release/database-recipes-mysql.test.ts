// Dumps and replays MariaDB and MySQL.
import { testRecipes } from './database-recipes.ts';

testRecipes('mariadb', 'mysql');
