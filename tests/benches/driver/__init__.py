"""The benchmark driver, which measures every published comparison and generates docs/BENCHMARKS.md.

| module | subject |
|---|---|
| `main` | the command line, and saved results |
| `suites` | what is measured, one file for each suite |
| `rounds` | a suite's options, warm-up and alternating rounds |
| `sides`, `clients`, `processes` | the servers, the load generators, and their processes |
| `report`, `page`, `plot` | a suite's tables, the generated documents, and their plots |
"""
