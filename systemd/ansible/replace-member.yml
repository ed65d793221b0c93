- name: Replace a member
  hosts: etcd
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    steward_first: "{{ ansible_play_hosts_all | reject('eq', steward_replace) | first }}"
    member: "{{ hostvars[steward_replace].etcd_member_name | default(steward_replace) }}"
  tasks:
    - name: Check the new host
      when: steward_replace | default('') not in ansible_play_hosts_all
      ansible.builtin.fail: {msg: "Add -e steward_replace=HOST, with one of {{ ansible_play_hosts_all | join(', ') }}"}
      run_once: true
    - name: Prepare
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: prepare}
      vars:
        way_on: The new host must run, with etcd's program installed. Leave other hosts out with --limit.
    - name: Replace
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: plan}
      vars:
        kind: member-replace
        make: member replace {{ member | quote }} {{ steward_flags }}
        resume: "{{ make }}"
        join: member join {{ '--set-aside' if steward_set_aside | default(false) | bool else '' }}
        joining: ["{{ steward_replace }}"]
        reader: "{{ steward_replace }}"
        signs: false
    - name: Let it take backups
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: setup}
