// Restores stacks that have no settings for backups.
import { PLAIN } from '../protect.ts';
import { testRestores } from './restore.ts';

testRestores(PLAIN, 18476);
