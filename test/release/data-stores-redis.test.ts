// Backs up and restores Redis in each way that a container can run it.
import { testDataStores } from './data-stores.ts';

const REDIS = {
  image: 'windlass-test/redis:7',
  put: 'redis-cli -h server set $key 1 | grep -x OK',
  list: 'redis-cli -e -h server keys "*"',
};

testDataStores({
  redis: { ...REDIS, reason: 'Redis and its forks' },
  'redis-aof': { ...REDIS, service: { command: ['--appendonly', 'yes'] } },
  'redis-stale-aof': {
    ...REDIS,
    service: {
      command: ['sh', '-c', 'mkdir -p appendonlydir; exec docker-entrypoint.sh redis-server --appendonly no'],
    },
    reason: 'Redis and its forks',
  },
  'redis-embedded': {
    ...REDIS,
    service: {
      command: ['sh', '-c', 'trap "kill \\$$!; wait" TERM; sh -c "exec $$START" & wait'],
      environment: { START: 'redis-server --protected-mode no' },
    },
    reason: 'Redis and its forks',
  },
  'redis-script': {
    ...REDIS,
    service: { init: true, restart: 'always', command: ['sh', '-c', 'redis-server --protected-mode no; exit'] },
    reason: 'to save and exit',
  },
  'redis-daemon': {
    ...REDIS,
    service: { init: true, command: ['sh', '-c', 'redis-server --protected-mode no --daemonize yes; exec sleep 1d'] },
    reason: 'to save and exit',
  },
});
