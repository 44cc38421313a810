//! A short description of the cluster for the log of a failed schedule.

use std::fmt;

use crate::cluster::node::Node;
use crate::cluster::world::World;

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partition = &self.controller.partition;
        let fenced = partition.replicas.iter().filter(|broker| broker.fenced).map(|broker| broker.id);
        let fenced: Vec<i32> = fenced.collect();
        let leader = partition.leader;
        let epochs = (partition.leader_epoch, partition.partition_epoch);
        writeln!(
            f,
            "  controller: leader {leader:?} {epochs:?}, ISR {:?}, ELR {:?}, fenced {fenced:?}",
            partition.isr, partition.elr
        )?;
        for node in self.nodes.iter() {
            write!(f, "{node}")?;
        }
        self.messages.iter().try_for_each(|message| writeln!(f, "  {message:?}"))
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = self.log.offsets();
        write!(f, "  broker {}: {log:?}, high watermark {}, ", self.id, self.log.high_watermark)?;
        match &self.process {
            Some(process) => writeln!(f, "{:?}, {} changes to apply", process.replica, process.metadata.len()),
            None => writeln!(f, "down"),
        }
    }
}
