"""A driver for the S3 API of Garage. With arguments, it creates the layout, the bucket and the key instead:

    garage.py ADMIN_ADDRESSES RPC_ADDRESSES S3_ADDRESSES
"""
import hashlib
import hmac
import http.client
import json
import sys
import time
import urllib.parse
import urllib.request

import protocol

KEY_ID = "GK" + "0" * 24
SECRET = "1" * 64


class Connection:
    def __init__(self, address, seconds):
        self.address = address
        self.http = http.client.HTTPConnection(address, timeout=seconds)

    def close(self):
        self.http.close()

    def execute(self, operation, parameters):
        method = {"read": "GET", "write": "PUT", "delete": "DELETE"}.get(operation)
        if not method:
            return {"failed": "unsupported"}

        path = "/splitbrain/" + urllib.parse.quote(parameters["key"])
        body = str(parameters["value"]).encode() if operation == "write" else b""
        self.http.request(method, path, body, signed_headers(method, self.address, path, body))
        response = self.http.getresponse()
        text = response.read().decode(errors="replace")

        if operation == "read" and "<Code>NoSuchKey</Code>" in text:
            return {"ok": True, "value": None}
        if response.status >= 300:
            return {"unknown": f"{response.status} {text.partition('<Message>')[2].partition('<')[0]}"}
        return {"ok": True, "value": text} if operation == "read" else {"ok": True}


def signed_headers(method, host, path, body):
    """Implements AWS Signature Version 4 for a request without a query."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    digest = hashlib.sha256(body).hexdigest()
    headers = {"host": host, "x-amz-content-sha256": digest, "x-amz-date": now}
    names = ";".join(headers)
    request = [method, path, "", *(f"{name}:{value}" for name, value in headers.items()), "", names, digest]

    scope = [now[:8], "garage", "s3", "aws4_request"]
    text = ["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256("\n".join(request).encode()).hexdigest()]
    signature = ("AWS4" + SECRET).encode()
    for part in [*scope, "\n".join(text)]:
        signature = hmac.digest(signature, part.encode(), "sha256")

    credential = "/".join([KEY_ID, *scope])
    fields = f"Credential={credential},SignedHeaders={names},Signature={signature.hex()}"
    return {**headers, "authorization": f"AWS4-HMAC-SHA256 {fields}"}


def admin(address, call, body=None):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{address}/v2/{call}", data, {"Authorization": "Bearer splitbrain"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as response:
        return json.load(response)


def prepare(admins, peers, clients):
    """Can be repeated after a failure. It succeeds when every node serves the bucket."""
    ids = [next(iter(admin(address, "GetNodeInfo?node=self")["success"])) for address in admins]
    for address in admins:
        admin(address, "ConnectClusterNodes", [f"{node}@{peer}" for node, peer in zip(ids, peers)])

    first = admins[0]
    if admin(first, "GetClusterLayout")["version"] == 0:
        roles = [{"id": node, "zone": node[:8], "capacity": 10**9, "tags": []} for node in ids]
        admin(first, "UpdateClusterLayout", {"roles": roles})
        admin(first, "ApplyClusterLayout", {"version": 1})
    if not admin(first, "ListKeys"):
        admin(first, "ImportKey", {"accessKeyId": KEY_ID, "secretAccessKey": SECRET})
    if not admin(first, "ListBuckets"):
        admin(first, "CreateBucket", {"globalAlias": "splitbrain"})
    bucket = admin(first, "ListBuckets")[0]["id"]
    permissions = {"read": True, "write": True}
    admin(first, "AllowBucketKey", {"bucketId": bucket, "accessKeyId": KEY_ID, "permissions": permissions})

    for address in clients:
        answer = Connection(address, 10).execute("read", {"key": "prepared"})
        if "ok" not in answer:
            sys.exit(f"{address}: {answer}")


if sys.argv[1:]:
    prepare(*(addresses.split(",") for addresses in sys.argv[1:]))
else:
    protocol.serve(Connection)
