# Writes `files`, a map of names to texts. Empty ones are removed.
- name: Hand files over, in memory
  ansible.builtin.command:
    argv: [bash, -e]
    stdin: |
      umask 077; mkdir -p {{ steward_dir }}; cd {{ steward_dir }}
      {% for name, text in (files | combine({'run': lookup('file', 'run')})).items() %}
      rm -f {{ name }}
      {% if text | trim %}printf '%s\n' {{ text | quote }} >{{ name }}{% endif %}

      {% endfor %}
  no_log: true
  changed_when: false
  check_mode: false
