# MySQL 8.4 or later with Group Replication in single-primary mode. Sources: the chapter "Group Replication"
# of the manual, and experiments. A member advertises its listen address, so each needs its own network
# namespace.
name: mysql-group
like: mysql
about: MySQL with Group Replication; the group elects its primary
set:
  consistency-level:
    default: BEFORE_ON_PRIMARY_FAILOVER
    values: [EVENTUAL, BEFORE_ON_PRIMARY_FAILOVER, BEFORE, AFTER, BEFORE_AND_AFTER]
    about: group_replication_consistency
  reads: { default: primary, values: [primary, any], about: which members serve reads }
  expel-timeout:
    default: "0"
    about: "group_replication_member_expel_timeout: how many more seconds the group waits for a member that has not responded for 5 s (MySQL's own default is 5)"
  semi-sync: null
  semi-sync-timeout: null
  wait-point: null
  replica-delay: null
  binlog-format: null
  writes: null
  position: null
# A group whose members were all down waits until an operator bootstraps it again.
survives: nothing
run: sh {folder}/member.sh start [{options}...]
first: --group-replication-bootstrap-group=ON
check: null
before: ["sh {folder}/member.sh prepare"]
after: [{ command: "sh {folder}/member.sh formed" }]
links: namespaces

epoch: /view
seconds-behind: null
failover: automatic
promote: null

driver: splitbrain-mariadb --server mysql-group --transaction-reads {transaction-reads} --reads {reads}
conformance:
  - { set: { transaction-reads: for-update } }
  - { set: { reads: any }, loads: [compare-and-set] }

include: [member.sh, replication.cnf]
files: { operator.sh: null, check.sh: null, lead.sql: null }
vars: { NODES: "{nodes}", PEERS: null, SEMI_SYNC: null, REPLICA_DELAY: null, POSITION: null }
when: { position: null }

# A member can take more than 20 s to leave the group, or to join it again and catch up.
timeouts: { settle: 60s, stop: 60s }

explore:
  set: { consistency-level: BEFORE }
  guarantees:
    - nodes: [3]
      except:
        "* of majority": an operator has to restart a group that has lost its majority
        disk-flip: an operator has to copy a damaged member again
