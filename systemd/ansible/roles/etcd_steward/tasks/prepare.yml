# Stops with `way_on` unless all hosts answer. An empty one gets the package and the recovery card.
- name: Check the files
  ansible.builtin.import_tasks: check_files.yml
  vars: {paths: ["{{ steward_identity_file }}", "{{ steward_ca_cert_file }}", "{{ steward_ca_key_file }}"]}
- name: Reach the hosts
  ansible.builtin.stat: {path: /etc/steward/steward.yaml}
  register: steward_config
  ignore_unreachable: true
  any_errors_fatal: false
- name: Stop unless all have answered
  when: silent != []
  ansible.builtin.fail:
    msg: "No answer from {{ silent | join(', ') }}. Nothing was stopped or changed. {{ way_on }}"
  vars:
    silent: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | rejectattr('steward_config.stat', 'defined')
         | map(attribute='inventory_hostname') | list }}
  run_once: true
- name: Prepare an empty host
  when: not steward_config.stat.exists
  block:
    - name: Install
      ansible.builtin.import_tasks: install.yml
    - name: Paste the recovery card
      ansible.builtin.command: {cmd: sh, stdin: "{{ lookup('file', steward_card_path) }}"}
      changed_when: true
