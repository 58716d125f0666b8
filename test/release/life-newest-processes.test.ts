// Takes a batch of projects through their life beside plain Compose, on the newest Docker.
import { testLivesOn } from '../life/life.ts';
import { BATCHES } from '../life/projects/all.ts';

testLivesOn('newest', BATCHES.processes!);
