// Takes a batch of projects through their life beside plain Compose, on Engine 26 with Compose 2.40.
import { testLivesOn } from '../life/life.ts';
import { BATCHES } from '../life/projects/all.ts';

testLivesOn('classic', BATCHES.builds!);
