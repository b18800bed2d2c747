# shellcheck shell=bash disable=SC2034,SC2154
# Sourced by try-urls.sh, which shares its variables.
workloads=(register set counter bank)
refusal='authentication failed'

# mongo CODE [USER]: runs Python code with the connection `client`. The server's package has no shell.
mongo() {
  python3 -c "import pymongo
login = dict(username='$2', password='root-$password') if '$2' else {}
client = pymongo.MongoClient('localhost', $port, directConnection=True, tlsCAFile='$dir/ca.pem', **login)
$1"
}

start() {
  python3 -c 'import pymongo' || { echo 'help: pip install pymongo' >&2; exit 4; }
  new_directory
  mkdir "$dir/data"
  cat server.pem server.key >"$dir/both.pem"
  (umask 077 && openssl rand -hex 32 >"$dir/members.key")
  # Only a replica set has transactions.
  mongod --replSet rs --bind_ip 127.0.0.1 --port "$port" --dbpath "$dir/data" \
    --nounixsocket --wiredTigerCacheSizeGB 0.25 --oplogSize 64 --keyFile "$dir/members.key" \
    --tlsMode requireTLS --tlsCertificateKeyFile "$dir/both.pem" --tlsCAFile "$dir/ca.pem" \
    --tlsAllowConnectionsWithoutCertificates >"$dir/log" 2>&1 &
  await mongo "client.admin.command('ping')" ''

  # Until the first user exists, a local client needs no login for this.
  mongo "client.admin.command('replSetInitiate', {'_id': 'rs', 'members': [{'_id': 0, 'host': 'localhost:$port'}]})" ''
  await mongo "client.admin.command('createUser', 'root', pwd='root-$password', roles=['root'])" ''
  mongo "client.shop.command('createUser', 'app', pwd='$password', roles=['readWrite'])
client.shop.pairs.insert_one({'_id': 'r0', 'v': 'untouched'})" root
}

url() {
  echo "mongodb://$1@localhost:$2/shop?tls=true${ca:+&tlsCAFile=$ca}&w=majority&readConcernLevel=majority"
}

contents() {
  mongo 'print(client.shop.list_collection_names(), list(client.shop.pairs.find()))' root
}
