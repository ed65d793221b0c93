# The hosts wait for each other, so a task that waited to the end would hide one host's failure. The rounds
# get longer, since Ansible limits the depth of includes.
- name: Wait for the hosts
  when: steward_is_first or steward_started is changed
  ansible.builtin.command: "{{ run }} wait {{ steward_part.cmd[-1] | default(10) | int + 10 }}"
  register: steward_part
  failed_when: false
  changed_when: false
- name: Report a failure
  when: steward_part.rc | default(0) not in [0, 75]
  ansible.builtin.fail:
    msg: >-
      {{ steward_part.stdout_lines | map('replace', 'add --set-aside', 'add -e steward_set_aside=true') | list
         + ['While `steward plan status` shows it open, this playbook resumes the plan.'] }}
# Also hosts without a part, or that are done: a stopped host's 75 stays, and they would wait for it forever.
- name: Stop after another host's failure
  when: (75 in exits or steward_part.rc is undefined) and exits | difference([0, 75]) != []
  ansible.builtin.fail: {msg: Another host has failed.}
- name: Stop after the loss of a host
  when: (75 in exits or steward_part.rc is undefined) and lost != []
  ansible.builtin.fail: {msg: "No answer from {{ lost | join(', ') }}. The plan is unfinished: run this playbook again."}
  vars:
    lost: "{{ ansible_play_hosts_all | difference(ansible_play_hosts) }}"
- name: Wait longer
  when: 75 in exits
  ansible.builtin.include_tasks: follow.yml
