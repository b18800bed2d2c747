//! Injector tests that need no processes.

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::json;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_record::Role;
use splitbrain_targets::description::{Request, Task};
use splitbrain_targets::disk::DiskReport;
use splitbrain_targets::{MemberChange, Members, Replica, RequestError};
use splitbrain_testbed::Layout;
use splitbrain_testbed::network::Links;
use splitbrain_testbed::{
    DataDir, ExitStatus, FileName, Listing, NodeChange, ProcessInfo, Program,
};
use std::sync::LazyLock;

use super::*;
use crate::AnyFault;
use crate::schedule::{End, FollowRule, Start};

/// A testbed with one task, whose step makes n2 the leader. After that step, the `observe` response
/// changes once at n2, but keeps changing at n1.
struct TaskTestbed {
    status: watch::Sender<ClusterStatus>,
    /// The `observe` response for each node where the step has run. Other nodes return 0.
    answers: Mutex<BTreeMap<NodeId, u32>>,
    /// The node that each request so far was sent to.
    asked: Mutex<Vec<NodeId>>,
}

fn only_task() -> Task {
    serde_json::from_value(json!({ "steps": ["move"], "observe": "show" })).unwrap()
}

fn status_led_by(leader: NodeId) -> ClusterStatus {
    let replica = |node: NodeId| {
        let role = if node == leader { Role::Leader } else { Role::Follower };
        Replica { epoch: Some(1), leader: Some(leader), ..Replica::new(role) }
    };
    NodeId::first(3).map(|node| (node, Some(replica(node)))).collect()
}

#[async_trait]
impl Testbed for TaskTestbed {
    fn layout(&self) -> &Layout {
        static LAYOUT: LazyLock<Layout> = LazyLock::new(|| Layout {
            tasks: [("move".to_string(), only_task())].into(),
            ..Layout::default()
        });
        &LAYOUT
    }

    async fn try_request(&self, node: NodeId, request: &Request) -> Result<String, RequestError> {
        self.asked.lock().push(node);

        let mut answers = self.answers.lock();
        let answer = answers.get(&node).copied().unwrap_or(0);
        if *request != only_task().observe {
            // At n1 the change only shows later, so the task outlasts that leader.
            answers.insert(node, u32::from(node != NodeId(1)));
            self.status.send_replace(status_led_by(NodeId(2)));
        } else if node == NodeId(1) {
            answers.entry(node).and_modify(|answer| *answer += 1);
        }
        Ok(answer.to_string())
    }

    async fn fresh_status(&self) -> ClusterStatus {
        self.status.borrow().clone()
    }

    // A task uses none of the following methods.

    async fn change(&self, _: NodeId, _: NodeChange) -> anyhow::Result<()> {
        Ok(())
    }

    fn links(&self) -> &dyn Links {
        unreachable!("a task changes no link")
    }

    async fn promote(&self, _: NodeId) -> anyhow::Result<Option<String>> {
        Ok(None)
    }

    async fn change_members(&self, _: NodeId, _: MemberChange) -> anyhow::Result<Option<String>> {
        Ok(None)
    }

    async fn members(&self, _: NodeId) -> Result<Members, RequestError> {
        Ok(Members::default())
    }

    async fn run(&self, _: NodeId, _: &str) -> anyhow::Result<(u16, String)> {
        Ok((0, String::new()))
    }

    async fn set_cleanup(&self, _: NodeId, _: Option<&str>) -> anyhow::Result<()> {
        Ok(())
    }

    async fn probe(&self, _: NodeId, _: &str) -> anyhow::Result<u16> {
        Ok(0)
    }

    async fn replicated_without(&self, _: NodeId) -> anyhow::Result<()> {
        Ok(())
    }

    async fn is_ready(&self, _: NodeId) -> bool {
        true
    }

    async fn process(&self, _: NodeId) -> Option<ProcessInfo> {
        None
    }

    async fn processes(&self, _: NodeId) -> Vec<ProcessInfo> {
        Vec::new()
    }

    async fn exit(&self, _: NodeId) -> Option<ExitStatus> {
        None
    }

    async fn program(&self, _: NodeId) -> Option<Program> {
        None
    }

    async fn list_data(&self, _: NodeId, _: DataDir) -> anyhow::Result<Option<Listing>> {
        Ok(None)
    }

    async fn read_data(
        &self,
        _: NodeId,
        _: DataDir,
        _: &FileName,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    async fn disk_report(&self, _: NodeId) -> Option<DiskReport> {
        None
    }

    fn spares(&self) -> Vec<NodeId> {
        Vec::new()
    }
}

/// Returns a plan with one task that follows the leader.
fn plan_of_task() -> FaultPlan {
    let parameters = json!({ "name": "move", "node": "leader" });
    let fault = PlannedFault {
        id: FaultId(1),
        fault: AnyFault::read("task", parameters).unwrap().unwrap(),
        step: None,
        retry: 0,
        start: Start::At(Time::ZERO),
        end: End::After(Time::from_secs(60)),
        before: None,
        keep: None,
        follow: Some(FollowRule::Leader),
        otherwise: None,
        label: None,
        optional: false,
    };
    FaultPlan { faults: vec![fault], in_order: false, regions: BTreeMap::new(), seed: Seed(1) }
}

#[tokio::test]
async fn each_injection_of_a_fault_that_follows_the_leader_must_pass_its_control() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Clock::start();
    let events = EventLog::create(&directory.path().join("events.jsonl"), clock).unwrap();
    let (sender, status) = watch::channel(status_led_by(NodeId(1)));
    let testbed = Arc::new(TaskTestbed {
        status: sender,
        answers: Mutex::default(),
        asked: Mutex::default(),
    });
    let injector = Injector {
        testbed: testbed.clone(),
        status,
        parent: None,
        acknowledged: Arc::new(|_| 0),
        acknowledgements: Arc::default(),
        requests: Default::default(),
        events: Arc::new(events),
        clock,
    };

    let mut injection = injector.start(&plan_of_task());
    injection.ended().await;
    let (records, healed) = injection.heal_all().await;

    healed.unwrap();
    assert_eq!(records[0].victims, [NodeId(1), NodeId(2)]);
    assert!(matches!(records[0].effect, Effect::None(_)), "{records:?}");

    // The control at n1 must not delay the injection at n2.
    let asked = testbed.asked.lock();
    let first_at_n2 = asked.iter().position(|node| *node == NodeId(2)).unwrap();
    assert!(asked[first_at_n2..].contains(&NodeId(1)), "{asked:?}");
}
