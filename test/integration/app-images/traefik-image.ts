// conda-forge's Traefik, which takes all of its settings as arguments.
import { findServerProgram } from '../../servers.ts';
import type { ImageRecipe } from './debian-image.ts';

export const TRAEFIK_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/traefik:1',
  packages: ['libc6', 'libc-bin'],
  user: { name: 'traefik', id: 1000, home: '/data', folders: ['/data'] },
  files: {},
  programs: { '/usr/local/bin/traefik': () => findServerProgram('traefik').path },
  instructions: ['USER traefik', 'ENTRYPOINT ["traefik"]'],
};
