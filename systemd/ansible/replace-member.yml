- name: Replace a member
  hosts: etcd
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    steward_first: "{{ ansible_play_hosts_all | reject('eq', steward_replace) | first }}"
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
    - name: Find the member
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: members}
    - name: Replace
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: plan}
      vars:
        kind: member-replace
        member: "{{ steward_members[steward_replace] }}"
        new: "{{ hostvars[steward_replace].etcd_member_name | default(member.name or steward_replace) }}"
        # A member that was down during a restore has no name.
        listed: "{{ (steward_listed.stdout | default('{}', true) | from_json).members | default([]) }}"
        nameless: "{{ listed | reject('in', listed | selectattr('name', 'defined') | selectattr('name') | list) | list }}"
        old: >-
          {{ member.peer_urls[0] if member.peer_urls is defined
             else nameless[0].peer_urls[0] if nameless | length == 1 else new }}
        make: member replace {{ old | quote }} --name {{ new | quote }} {{ steward_flags }}
        resume: >-
          plan run {{ (steward_open.stdout | default('{}', true) | from_json).plan | default('') }}
          --party operator {{ steward_selector }}
        join: member join {{ '--set-aside' if steward_set_aside | default(false) | bool else '' }}
        joining: ["{{ steward_replace }}"]
        reader: "{{ steward_replace }}"
        signs: false
    - name: Let it take backups
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: setup}
