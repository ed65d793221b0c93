- name: Look for an unfinished plan
  ansible.builtin.command: "{{ run }} now plan code -o json"
  register: steward_open
  no_log: true
  failed_when: false
  changed_when: false
  check_mode: false
- name: Make the plan, without opening it
  ansible.builtin.command: >-
    {{ run }} now {{ 'plan show ' + (steward_open.stdout | from_json).plan if resuming else make + ' --dry-run' }}
  register: steward_shown
  changed_when: false
  check_mode: false
- name: Show the plan
  ansible.builtin.debug:
    msg: >-
      {{ (['THIS RESUMES AN UNFINISHED PLAN, with its earlier choices.'] if resuming else [])
         + steward_shown.stderr_lines + steward_shown.stdout_lines }}
