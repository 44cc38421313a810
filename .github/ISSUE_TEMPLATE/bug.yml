name: Bug
description: Yeoul loses a record, gives a wrong answer, or differs from Apache Kafka.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        `docs/known-issues.md` lists the open bugs with their workarounds. For a vulnerability, follow `SECURITY.md` instead.
        If records are missing, copy the log directories before you restart or replace a node. You can write in English or Korean.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: If you know what Apache Kafka does in this case, say so.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we repeat it?
      description: The commands, and any crash, full disk or restore before them. For a simulation, the seed and its commit.
    validations:
      required: true
  - type: input
    id: versions
    attributes:
      label: Versions
      description: The output of `yeoul --version`, the commit, and your client with its version.
    validations:
      required: true
  - type: textarea
    id: cluster
    attributes:
      label: Settings and logs
      description: The settings of the nodes, their logs, and the output of `yeoul status`. Remove passwords and private records.
      render: text
