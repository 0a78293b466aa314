# The quick part of `make lint`. It uses the tools of .venv, so that their versions are those of the lock file.
repos:
  - repo: local
    hooks:
      - id: ruff
        name: style
        entry: .venv/bin/ruff check --force-exclude
        language: system
        types: [python]
      - id: format
        name: format
        entry: .venv/bin/ruff format --check --force-exclude
        language: system
        types: [python]
      - id: house
        name: house rules
        entry: .venv/bin/python -m pytest -q tests/unit/test_hacking.py
        language: system
        pass_filenames: false
        types_or: [python, markdown]
