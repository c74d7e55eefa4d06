# The settings of tools/site. The navigation is that of docs/README.md; see hooks.py.
site_name: covey
docs_dir: ..
site_dir: ../../build/site
exclude_docs: |
  /code/
  /site/
use_directory_urls: false
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
hooks: [hooks.py]

theme:
  name: material
  font: false # the default fonts come from another host
  features: [navigation.tabs, navigation.sections, navigation.footer, search.highlight, content.code.copy]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: blue grey, accent: blue }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: blue grey, accent: blue }
extra_css: [style.css]
extra_javascript: [search.js]
extra:
  generator: false

markdown_extensions:
  - def_list
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } } # the anchors that tools/docs-check expects

plugins:
  - search:
      separator: '[\s\-,:!=\[\]()"`/]+|\.(?!\d)|&[lg]t;'
  - mkdocstrings:
      handlers:
        python:
          paths: [../../tools/python]
          options:
            allow_inspection: false
            annotations_path: source # `P.args`, not `args`
            # Docstrings list the keys of `**options` as arguments, and describe `args, kwargs` together.
            docstring_options: { warn_unknown_params: false, warn_missing_types: false }
            docstring_section_style: list # tables are too wide for a phone
            extensions: [python_api.py]
            filters: ["!^_", "!^([A-Z]|Array)$", "^__(call|enter|iter|aiter|await)__$"] # the second hides type variables
            inherited_members: [map, map_futures, map_as_completed]
            members_order: [__all__, source]
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true
            show_overloads: true
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            show_symbol_type_heading: true
