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
  register: steward_handed
  no_log: true
  failed_when: false
  changed_when: false
  check_mode: false
# The shell's errors name files, and never their content.
- name: Report why the files were not handed over
  when: steward_handed.rc | default(1) != 0
  ansible.builtin.fail:
    msg: "{{ steward_handed.stderr_lines | default(['Ansible could not run the task. Try another version of it.']) }}"
