// Restores stacks that have the settings of `protect`.
import { PROTECTED } from '../protect.ts';
import { testRestores } from './restore.ts';

testRestores(PROTECTED, 18473);
