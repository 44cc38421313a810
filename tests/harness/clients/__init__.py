"""Ten client libraries behind one interface. Each `with_NAME.py` has an adapter named `Client`.

An adapter is a class with `name`, `version` and these methods:

    create(topic, partitions, configs)      describe_topic_configs(topic) -> {name: value}
    topics() -> {name: partitions}          describe_cluster() -> (cluster id, {node id: "host:port"})
    delete(topic)                           produce(topic, codec, records) -> error name or None
    read_all(topic) -> [Read]               read_since(topic, milliseconds) -> [Read]
    group_read(topic, group, count) -> [Read] with read_committed, commits and leaves the group
    static_read(topic, group, count, instance) -> [Read], commits and does not leave the group
    two_members(topic, group) -> [partitions of the first member, of the second, and of the first after the second has left]
    offsets_at(topic, when) -> {partition: offset or None}, when = "earliest", "latest" or milliseconds
    groups() -> {names}                     describe_group(group) -> (state, number of members)
    committed(topic, group) -> {partition: offset}
    delete_group(group)                     alter_topic_config(topic, name, value)
    add_partitions(topic, total)            delete_records(topic, partition, before)
    transactional(transactional_id) -> a producer
    close()

The methods of a transactional producer wait for the broker and raise its errors:

    begin()    send(topic, partition, text)    commit()    abort()    close()
    consume(topic) reads the only record of a topic, and adds its offset to the transaction. The group's name is the transactional id

`lacks` maps an unsupported method, codec or other feature to the reason. The suite `clients` omits checks that need it. A check fails if its method
is missing in both the adapter and `lacks`. `plain = True` means that the client cannot set timestamps and headers for each record.
"""
