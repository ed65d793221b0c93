# The task that reads them shows no errors, since it holds secrets.
- name: Check the files that variables name
  ansible.builtin.assert:
    that: missing == []
    fail_msg: "not found: {{ missing | join(', ') }}"
    quiet: true
  vars:
    missing: "{{ paths | select | map('expanduser') | reject('file') | list }}"
  run_once: true
