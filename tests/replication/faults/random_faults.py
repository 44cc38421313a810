"""Each fault at least once, in a random order: with three brokers, and with two brokers and a witness."""

import pytest

from tests.harness.clusters import WITH_WITNESS, Cluster
from tests.harness.faults import nemesis, transactional
from tests.harness.faults.witnessing import TransactionalWitnessNemesis, WitnessNemesis
from tests.harness.faults.workload import Workload
from tests.replication.faults.injection import inject_faults


@pytest.mark.area("random")
def test_the_cluster_recovers_from_each_fault(tmp_path):
    cluster = Cluster(tmp_path, properties=nemesis.PROPERTIES)

    inject_faults(Workload(cluster, nemesis.MEMBERS, nemesis.SETTINGS), nemesis.Nemesis)


@pytest.mark.area("transactions")
def test_transactions_recover_from_each_fault(tmp_path):
    cluster = Cluster(tmp_path, properties=transactional.PROPERTIES)

    inject_faults(transactional.TransactionalWorkload(cluster), transactional.TransactionalNemesis)


@pytest.mark.on_request
@pytest.mark.area("witness")
def test_a_cluster_with_a_witness_recovers_from_each_fault(tmp_path):
    cluster = Cluster(tmp_path, WITH_WITNESS, ["yeoul"] * 3, nemesis.PROPERTIES)

    inject_faults(Workload(cluster, nemesis.MEMBERS, nemesis.SETTINGS), WitnessNemesis)


@pytest.mark.on_request
@pytest.mark.area("witness-transactions")
def test_transactions_with_a_witness_recover_from_each_fault(tmp_path):
    cluster = Cluster(tmp_path, WITH_WITNESS, ["yeoul"] * 3, transactional.PROPERTIES)

    inject_faults(transactional.TransactionalWorkload(cluster), TransactionalWitnessNemesis)
