- name: Look for an unfinished plan
  ansible.builtin.command: "{{ run }} now plan code {{ steward_selector }} -o json"
  register: steward_open
  no_log: true
  failed_when: false
  changed_when: false
  check_mode: false
- name: Resume no restore to another point
  when: [kind == 'restore', resuming, point | trim != '']
  vars:
    plan: "{{ (steward_open.stdout | from_json).plan }}"
  block:
    - name: Read its restore point
      ansible.builtin.command: sed -n 's/^{{ plan }} //p' {{ steward_note }}
      register: steward_noted
      failed_when: false
      changed_when: false
      check_mode: false
    - name: Stop unless it is the same
      when: steward_noted.stdout != point | trim
      ansible.builtin.fail:
        msg: >-
          {{ plan }} is unfinished, and may restore another point. To see and resume it, leave
          steward_to_time and steward_to_revision out. To give it up, on each host: steward restore rollback
- name: Make the plan, without opening it
  ansible.builtin.command: >-
    {{ run }} now {% if resuming %}plan show {{ (steward_open.stdout | from_json).plan }} {{ steward_selector }}
    {% else %}{{ make }} --dry-run{% endif %}
  register: steward_shown
  failed_when: false
  changed_when: false
  check_mode: false
- name: Report why there is no plan
  when: steward_shown.rc != 0
  ansible.builtin.fail:
    msg: "{{ steward_shown.stderr_lines + [advice] }}"
  vars:
    advice: In a playbook, the identity is steward_identity_file, and further flags go into steward_flags.
- name: Show the plan
  ansible.builtin.debug:
    msg: >-
      {{ (['THIS RESUMES AN UNFINISHED PLAN, with its earlier choices.'] if resuming else [])
         + steward_shown.stderr_lines + steward_shown.stdout_lines }}
