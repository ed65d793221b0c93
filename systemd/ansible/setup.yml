- name: Back etcd up
  hosts: etcd
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [etcd_steward]
