"""Sends records at full speed for a minute to brokers on a slow disk: Apache Kafka, then Yeoul, with the same disk.

librdkafka and the Java client use their default settings. Nothing may time out with Yeoul that does not with Apache Kafka. A third client
sends few records. Its waiting time shows what others notice of the load.

    tests/run overload --only=10ms    only one of the disks of slow_disk.py
    OVERLOAD_SECONDS                  duration for each disk and broker (60)
"""
