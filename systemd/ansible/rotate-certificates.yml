- name: Rotate etcd's certificates
  hosts: etcd
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    steward_first: "{{ ansible_play_hosts_all[0] }}"
  tasks:
    - name: Prepare
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: prepare}
      vars:
        way_on: A rotation needs every member. Bring it back, or replace it first.
    - name: Rotate
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: plan}
      vars:
        kind: tls-rotate-leaf
        make: tls rotate leaf {{ '--ca ca-cert --ca-key ca-key' if signs else '' }} {{ steward_flags }}
        resume: "{{ make }}"
        join: tls rotate leaf
        joining: "{{ ansible_play_hosts_all[1:] }}"
        reader: "{{ steward_first if signs else '' }}"
        signs: "{{ steward_ca_key_file != '' }}"
    - name: Store the new node kits
      ansible.builtin.systemd: {name: steward-kit.service, state: started}
