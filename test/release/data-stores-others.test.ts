// Backs up and restores Mosquitto, MongoDB, etcd and an application on SQLite.
import {
  ETCD_IMAGE,
  MONGODB_IMAGE,
  MOSQUITTO_IMAGE,
  SQLITE_IMAGE,
} from '../integration/app-images/data-store-images.ts';
import { testDataStores } from './data-stores.ts';

testDataStores({
  mosquitto: {
    image: MOSQUITTO_IMAGE,
    put: 'mosquitto_pub -h server -q 1 -r -t entries/$key -m $key',
    // The first message that is not a retained one ends the list, and the broker sends its uptime every second.
    list: "mosquitto_sub -h server --retained-only -W 60 -t 'entries/#' -t '$SYS/broker/uptime'",
    reason: 'Mosquitto',
  },
  mongodb: { image: MONGODB_IMAGE, put: 'entries $key', list: 'entries' },
  etcd: {
    image: ETCD_IMAGE,
    put: 'etcdctl --endpoints server:2379 put $key 1',
    list: 'etcdctl --endpoints server:2379 get --prefix --keys-only ""',
  },
  sqlite: { image: SQLITE_IMAGE, put: 'wget -qO- http://server:8080/put/$key', list: 'wget -qO- http://server:8080/' },
});
