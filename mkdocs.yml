# The manual as a site: `make docs` builds it in build/site. docs/index.md is its table of contents.
site_name: Kilonova
site_dir: build/site
use_directory_urls: false
strict: true
theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another site
markdown_extensions:
  - pymdownx.superfences
hooks:
  - tools/site_hooks.py
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
