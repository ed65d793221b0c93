- name: Rotate etcd's certificates
  hosts: etcd
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    steward_first: "{{ ansible_play_hosts_all[0] }}"
  tasks:
    - name: Check the hosts
      when: groups.etcd | difference(ansible_play_hosts_all) != []
      ansible.builtin.fail: {msg: A rotation needs every member. Leave --limit out.}
      run_once: true
    - name: Check the CA
      when: steward_ca_key_file | default('') != '' and steward_ca_cert_file | default('') == ''
      ansible.builtin.fail: {msg: steward_ca_key_file needs steward_ca_cert_file.}
      run_once: true
    - name: Prepare
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: prepare}
      vars:
        way_on: A rotation needs every member. Bring it back, or replace it first.
    - name: Find the members
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: members}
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
