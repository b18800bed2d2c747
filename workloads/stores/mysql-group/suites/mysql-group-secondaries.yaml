# Reads at the secondaries of MySQL Group Replication, with three consistency levels. docs/stores/mysql-group.md explains
# the results.
suite: mysql-group-secondaries
# With the default exit action, a member that was expelled during a commit refuses clients until an operator acts.
target: { mysql-group: { reads: any, options: --group-replication-exit-state-action=READ_ONLY } }
defaults: { clients: 12, rate: 60, duration: 7s, timeout: 500ms }
tests:
  # The partition is too short for the group to expel the secondary.
  - name: secondary-cut-off
    workload: { register: { keys: 2, reads: 70, compare-and-sets: 0 } }
    faults: [{ partition: { isolate: follower, scope: peers, at: 2s, for: 3s } }]
    expect: { fail-without-faults: stale-read }
    control: { set: { consistency-level: AFTER } }

  # AFTER waits only for members. An expelled secondary does not know that it was expelled.
  - name: secondary-expelled
    target: { set: { consistency-level: AFTER } }
    workload: { register: { keys: 2, reads: 85, compare-and-sets: 0 } }
    duration: 14s
    # A secondary that is cut off in the middle of a commit blocks its reads, so the cut follows one.
    faults:
      - partition: { isolate: follower, scope: peers, at: 1s, trigger: { event: acknowledged-write }, for: 11s }
    expect: { fail: stale-read }
    control: { set: { consistency-level: BEFORE_AND_AFTER } }
