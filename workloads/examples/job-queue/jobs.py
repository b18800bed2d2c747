"""An ordinary Celery application, which expects Redis on localhost. Running this file starts a worker."""

import os
import time

import celery
import redis

URL = f"redis://:{os.environ['SPLITBRAIN_PASSWORD']}@localhost:6379"

app = celery.Celery(broker=URL)
# By default a worker acknowledges a job before it runs it.
app.conf.task_acks_late = os.environ.get("ACKS") == "late"
# A worker that starts takes over the jobs that have been unacknowledged for this many seconds.
app.conf.broker_transport_options = {"visibility_timeout": 2}

database = redis.Redis.from_url(URL)


@app.task(name="send_invoice")
def send_invoice(number):
    time.sleep(1)
    database.sadd("sent", number)


if __name__ == "__main__":
    app.worker_main(["worker", "--pool=threads", "--concurrency=16", "--loglevel=info", "--without-mingle"])
