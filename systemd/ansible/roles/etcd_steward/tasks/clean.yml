- name: Remove the secrets
  ansible.builtin.command: {argv: "{{ steward_run + ['clean'] }}", removes: "{{ steward_dir }}/run"}
  changed_when: false
  check_mode: false
  ignore_unreachable: true
