common:
  PLAIN: text
  NUMBER: 1.50
  BOOLEAN: true
  EMPTY:
  STRING: !str costs $$5 in $path
  OVERRIDDEN: common
production:
  OVERRIDDEN: production
  VARIABLE: !var $path/text
  DEFAULT: !var:default='a/b' $path/empty
  UNUSED_DEFAULT: !default='unused':var $path/encoded
  LITERAL_FILE: !file literal
  VARIABLE_FILE: !var:file $path/text
  REVERSED_FILE: !file:var $path/encoded
staging:
  VARIABLE: !var missing
summon.files:
  - path: out/yaml
    secrets:
      common:
        A: !var $path/text
      production:
        B: literal
  - {path: out/json, format: json, permissions: 0640, secrets: {A: !var $path/text, B: literal}}
  - {path: out/dotenv, format: dotenv, secrets: {A: !var $path/text, B: literal}}
  - {path: out/properties, format: properties, secrets: {a.b: !var $path/text}}
  - path: out/template
    format: template
    overwrite: true
    template: |
      {{ secret "A" }} {{ secret "A" | b64enc }}
      {{- b64dec (secret "C") }}
    secrets:
      A: !var $path/text
      C: !var $path/encoded
