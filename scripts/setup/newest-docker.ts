// Fetches the newest packaged Docker Engine and Compose for scripts/engine, without installing them.
// Prints the search path of the engine's programs, and on a second line the path of Compose.
import { delimiter } from 'node:path';
import { findServerProgram } from '../../test/servers.ts';
import { findEnginePrograms } from '../../test/versions/engine-packages.ts';

console.log(findEnginePrograms().join(delimiter));
console.log(findServerProgram('docker-compose').path);
