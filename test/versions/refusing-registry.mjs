// A registry that refuses every manifest in the way that the repository's name selects. It is a program of its own, so
// that it can run in the network namespace of a private engine. It takes its port, and prints a line once it listens.
import { createServer } from 'node:http';

const REFUSALS = {
  limited: [429, 'TOOMANYREQUESTS', 'You have reached your unauthenticated pull rate limit.'],
  private: [401, 'UNAUTHORIZED', 'authentication required'],
  denied: [403, 'DENIED', 'requested access to the resource is denied'],
  missing: [404, 'MANIFEST_UNKNOWN', 'manifest unknown'],
  odd: [402, 'BILL_OPEN', 'the bill is open'],
};

createServer((request, response) => {
  const [status, code, message] = REFUSALS[request.url.split('/')[2]] ?? [200];
  response.writeHead(status, {
    'content-type': 'application/json',
    ...(status === 401 && { 'www-authenticate': 'Basic realm="test"' }),
  });
  response.end(JSON.stringify(code ? { errors: [{ code, message }] } : {}));
}).listen(Number(process.argv[2]), '127.0.0.1', () => console.log('listening'));
