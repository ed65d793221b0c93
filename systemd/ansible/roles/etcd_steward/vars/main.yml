# Otherwise Ansible writes the arguments of each task, secrets included, to the host's disk.
ansible_pipelining: true
# In memory.
steward_dir: /run/steward-ansible
steward_run: [bash, "{{ steward_dir }}/run"]
# The last restore plan, and the point that was asked for.
steward_note: /var/cache/etcd-steward.restore
steward_code_path: "{{ steward_keep_dir }}/join-code"
steward_card_path: "{{ steward_keep_dir }}/recovery-card.txt"
steward_is_first: "{{ inventory_hostname == steward_first }}"
steward_code_form: "([0-9A-Z]{4}-){5}[0-9A-Z]{4}"
# What selects a cluster in steward_flags applies to every command.
steward_selector: >-
  {{ steward_flags | regex_findall('(?:^| )(--(?:cluster|etcd)(?: +|=)[^ ]+)') | join(' ') }}
