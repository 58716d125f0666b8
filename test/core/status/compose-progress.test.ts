// Tests which lines of a build are shown while a stack is deployed.
import { expect, it } from 'vitest';
import { isRedundantProgress } from '../../../src/core/status/compose-progress.ts';

it('shows the instructions of a build, and not what they print', () => {
  const shown = [
    'building shop-web',
    'Step 2/3 : RUN apt-get update',
    '#6 [web build 2/3] RUN npm ci',
    '#5 [2/3] COPY . .',
  ];
  const hidden = [
    ' ---> 4be1c2d0c7f1',
    'Get:1 http://mirror stable InRelease',
    '#6 0.412 added 3 packages',
    '#6 DONE 1s',
  ];
  expect([...shown, ...hidden].filter((line) => !isRedundantProgress('build-images', line))).toEqual(shown);
});
