# Sets steward_members, the member of each host of the group. It has a name, and what `steward member list`
# or the newest backup knows. kubespray names members etcd1, etcd2 and so on, so addresses count too.
- name: Ask the hosts for their addresses
  ansible.builtin.command: hostname -I
  register: steward_addresses
  failed_when: false
  changed_when: false
  check_mode: false
- name: List the members
  ansible.builtin.shell: |
    PATH=$PATH:/usr/local/bin
    listed=$(steward member list {{ steward_selector }} -o json)
    [ -n "$listed" ] || listed=$(steward backup show newest {{ steward_selector }} -o json)
    printf %s "$listed"
  delegate_to: "{{ steward_first }}"
  run_once: true
  register: steward_listed
  changed_when: false
  check_mode: false
- name: Match hosts and members
  ansible.builtin.set_fact:
    steward_members: "{{ steward_members | default({}) | combine({item: {'name': named} | combine(found)}) }}"
  loop: "{{ groups.etcd }}"
  run_once: true
  vars:
    answer: "{{ steward_listed.stdout | default('{}', true) | from_json }}"
    members: "{{ answer.members | default(answer.manifest.source.members, true) | default([], true) }}"
    host: "{{ hostvars[item] }}"
    named: "{{ host.etcd_member_name | default(item) }}"
    addresses: >-
      {{ ['access_ip', 'ip', 'access_ip6', 'ip6', 'ansible_host', 'inventory_hostname'] | select('in', host)
         | map('extract', host) | list + (host.steward_addresses.stdout | default('')).split() }}
    at_address: >-
      {{ members | zip(members | map(attribute='peer_urls.0') | map('urlsplit', 'hostname'))
         | selectattr('1', 'in', addresses) | map('first') | list }}
    by_name: "{{ members | selectattr('name', 'defined') | selectattr('name', 'eq', named) | list }}"
    found: "{{ (by_name + (at_address if at_address | length == 1 else []) + [{}]) | first }}"
