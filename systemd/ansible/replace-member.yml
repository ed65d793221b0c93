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
    - name: Check for another host
      when: ansible_play_hosts_all | length < 2
      ansible.builtin.fail: {msg: A healthy member makes the plan. Add one to --limit.}
    - name: Prepare
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: prepare}
      vars:
        way_on: The new host must run, with etcd's program installed. Leave other hosts out with --limit.
    - name: List the members
      ansible.builtin.command: steward member list -o json
      delegate_to: "{{ steward_first }}"
      run_once: true
      register: steward_listed
      failed_when: steward_listed.rc not in [0, 3]
      changed_when: false
      check_mode: false
    - name: Replace
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: plan}
      vars:
        kind: member-replace
        # A member that was down during a restore has no name.
        members: "{{ (steward_listed.stdout | from_json).members }}"
        names: "{{ members | map(attribute='name', default='') | list }}"
        old: "{{ members[names.index('')].peer_urls[0] if member not in names and names.count('') == 1 else member }}"
        make: member replace {{ old | quote }} --name {{ member | quote }} {{ steward_flags }}
        resume: plan run {{ (steward_open.stdout | default('{}', true) | from_json).plan | default('') }} --party operator
        join: member join {{ '--set-aside' if steward_set_aside | default(false) | bool else '' }}
        joining: ["{{ steward_replace }}"]
        reader: "{{ steward_replace }}"
        signs: false
    - name: Let it take backups
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: setup}
