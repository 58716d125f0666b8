// Builds the container image from deploy/Dockerfile, saves it as a file for `docker load`, and pushes it.
import { runProgram } from './run-program.ts';

export function buildImage(installation: string, tag: string): void {
  // Docker takes the values of these arguments from the environment, if they are set there.
  const bases = ['--build-arg', 'BASE_IMAGE', '--build-arg', 'DOCKER_CLI_IMAGE'];
  try {
    runProgram(
      'docker',
      ['build', '--quiet', ...bases, '--file', 'deploy/Dockerfile', '--tag', tag, '.'],
      installation,
    );
  } catch {
    throw new Error(
      'the image could not be built. It needs a Docker engine that can pull the base images, or others in BASE_IMAGE and DOCKER_CLI_IMAGE. `npm run release -- npm deb` leaves it out',
    );
  }
}

/** `output` ends in `.gz`. */
export function saveImage(tag: string, output: string): void {
  const tar = output.replace(/\.gz$/, '');
  runProgram('docker', ['save', '--output', tar, tag]);
  runProgram('gzip', ['--force', '--no-name', tar]);
}

export function pushImage(tag: string, reference: string): void {
  runProgram('docker', ['tag', tag, reference]);
  runProgram('docker', ['push', '--quiet', reference]);
}
