"""The benchmark driver, which measures every published comparison and generates docs/BENCHMARKS.md.

| module | subject |
|---|---|
| `main` | the command line |
| `jobs` | the order of the measurements, and their saved results |
| `suites` | what is measured, one file for each suite |
| `rounds` | the shared servers, warm-up and alternating rounds |
| `sides`, `clients`, `processes` | the servers, the load generators, and their processes |
| `report`, `page`, `plot` | a suite's tables, the generated documents, and their plots |
"""
