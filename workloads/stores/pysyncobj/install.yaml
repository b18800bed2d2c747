pysyncobj:
  debian: [python3-pysyncobj]
  registry: { pypi: pysyncobj }
