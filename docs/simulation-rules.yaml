# Rules for --simulation-rules-file. They make the containers that test suites often use behave as the real ones do.
#
# `image`, `command` and `namespace` are regular expressions, which may match anywhere. `command` sees a container's
# command and arguments, joined by spaces. Every matching rule applies, and for each setting the first one wins.
rules:
  # A loop runs for ever, whatever it sleeps in between.
  - match: {command: '\bwhile (true|:)'}
    behavior: {run-for: forever}

  # A script that ends in `sleep 30` runs for 30 seconds. $1 is the first group of `command`.
  - match: {command: '\bsleep (\d+(?:\.\d+)?[smh])([;&\s]+exit \d+)?$'}
    behavior: {run-for: $1}
  - match: {command: '\bsleep (\d{1,9}(?:\.\d+)?)([;&\s]+exit \d+)?$'}
    behavior: {run-for: $1s}

  # A script that ends in `exit 3` does so, also in an init container.
  - match: {command: '(?:-c|;|&&|\n)\s*exit (\d+)$'}
    behavior: {exit-code: $1, init-exit-code: $1}
  - match: {command: '^(/bin/)?false$'}
    behavior: {exit-code: 1, init-exit-code: 1}

  # These never end by themselves, even in a Job.
  - match: {image: '(^|/)pause[:@]'}
    behavior: {run-for: forever}
  - match: {command: '^(/agnhost )?(pause|netexec|test-webserver|serve-hostname)\b|\bsleep infinity\b'}
    behavior: {run-for: forever}

  # A rule without `match` is for every container. This one is for charts whose hooks would create a Secret.
  - behavior: {ignore-missing-secrets: true}
