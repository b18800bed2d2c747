//! FIFO and unordered queues, in which elements may repeat. For FIFO queues with unique elements,
//! [`crate::types::queue`] has a near-linear checker.

use splitbrain_history::operation::Key;

use crate::search::model::{CallView, Model};

/// A queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The ordering guarantee.
    pub order: Order,
}

/// Which element a dequeue may return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The oldest element.
    FirstIn,
    /// Any element. A dequeue with an unknown outcome must name the element that it would remove.
    Any,
    /// Any element, with each element checked as its own partition. A dequeue with an unknown
    /// outcome must name the element that it would remove, and a dequeue that found nothing must
    /// name an element that was absent.
    AnyNeverEmpty,
}

/// A request to a queue. Elements appear as they are written in the history file.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Adds an element.
    Enqueue(Key),
    /// Removes an element. If we know which element it returned, we repeat it here, because the
    /// input determines the partition.
    Dequeue(Option<Key>),
    /// Reads all elements without removing them.
    Read,
}

/// A queue's response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// An enqueue succeeded.
    Done,
    /// A dequeue returned this element; `None` if the queue was empty.
    Took(Option<Key>),
    /// A read returned these elements, oldest first.
    Held(Vec<Key>),
}

impl Queue {
    /// Returns the state in which a read returns the elements `seen`.
    fn state_with(self, seen: &[Key]) -> Vec<Key> {
        let mut elements = seen.to_vec();
        if self.order != Order::FirstIn {
            elements.sort();
        }
        elements
    }

    fn enqueue(self, held: &mut Vec<Key>, element: &Key) {
        let position = match self.order {
            Order::FirstIn => held.len(),
            Order::Any | Order::AnyNeverEmpty => held.partition_point(|other| other < element),
        };
        held.insert(position, element.clone());
    }

    /// Returns the position of `element`, if a dequeue may return it.
    fn dequeue_position(self, held: &[Key], element: &Key) -> Option<usize> {
        let position = held.iter().position(|other| other == element)?;
        if self.order == Order::FirstIn && position > 0 {
            return None;
        }
        Some(position)
    }
}

impl Model for Queue {
    /// The elements: oldest first in a FIFO queue, otherwise sorted.
    type State = Vec<Key>;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> Vec<Key> {
        Vec::new()
    }

    /// Applies a call to a queue that contains `held`. Returns the resulting elements, or `None` if
    /// the call cannot have this output. An `output` of `None` is unknown, and matches any
    /// response.
    fn step(&self, held: &Vec<Key>, input: &Input, output: Option<&Output>) -> Option<Vec<Key>> {
        let mut after = held.clone();
        match (input, output) {
            (Input::Enqueue(element), None | Some(Output::Done)) => {
                self.enqueue(&mut after, element)
            }

            (Input::Read, None) => {}
            (Input::Read, Some(Output::Held(seen))) if self.state_with(seen) == *held => {}

            (Input::Dequeue(_), Some(Output::Took(None))) if held.is_empty() => {}
            (Input::Dequeue(_), Some(Output::Took(Some(element)))) => {
                after.remove(self.dequeue_position(held, element)?);
            }

            // In a FIFO queue, a dequeue with an unknown outcome removes the head. In an unordered
            // queue, it could remove any element, but a step can only have one result. So its input
            // must name the element, or else we reject the call.
            (Input::Dequeue(_), None) if self.order == Order::FirstIn => {
                if !held.is_empty() {
                    after.remove(0);
                }
            }
            (Input::Dequeue(Some(element)), None) => {
                if let Some(position) = self.dequeue_position(held, element) {
                    after.remove(position);
                }
            }

            _ => return None,
        }
        Some(after)
    }

    fn partition<'a>(&self, input: &'a Input) -> Option<&'a Key> {
        match (self.order, input) {
            (Order::AnyNeverEmpty, Input::Enqueue(element) | Input::Dequeue(Some(element))) => {
                Some(element)
            }
            _ => None,
        }
    }

    fn is_read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        *input == Input::Read || matches!(output, Some(Output::Took(None)))
    }

    fn explains(&self, (cause, _): CallView<'_, Self>, (_, output): CallView<'_, Self>) -> bool {
        match (cause, output) {
            // In an unordered queue, an enqueue only affects dequeues that return the same element.
            (Input::Enqueue(element), Some(Output::Took(Some(taken))))
                if self.order != Order::FirstIn =>
            {
                element == taken
            }
            (Input::Enqueue(_), Some(Output::Took(None))) => self.order == Order::FirstIn,
            (Input::Read, _) => false,
            (_, Some(Output::Took(_) | Output::Held(_))) => true,
            (_, Some(Output::Done) | None) => self.order == Order::FirstIn,
        }
    }

    fn state_after(&self, _: &Input, output: Option<&Output>) -> Option<Vec<Key>> {
        match output {
            Some(Output::Held(seen)) => Some(self.state_with(seen)),
            Some(Output::Took(None)) => Some(Vec::new()),
            _ => None,
        }
    }

    fn show_state(&self, held: &Vec<Key>) -> String {
        let held: Vec<&str> = held.iter().map(Key::as_str).collect();
        format!("[{}]", held.join(" "))
    }

    fn show_call(&self, input: &Input, output: Option<&Output>) -> String {
        match (input, output) {
            (Input::Enqueue(element), Some(_)) => format!("enqueue {element}: ok"),
            (Input::Enqueue(element), None) => format!("enqueue {element}, unknown"),
            (Input::Dequeue(_), Some(Output::Took(Some(element)))) => format!("dequeue: {element}"),
            (Input::Dequeue(_), Some(_)) => "dequeue: nothing".to_string(),
            (Input::Dequeue(_), None) => "dequeue, unknown".to_string(),
            (Input::Read, Some(Output::Held(seen))) => format!("read: {}", self.show_state(seen)),
            (Input::Read, _) => "read, unknown".to_string(),
        }
    }
}
