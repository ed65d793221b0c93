- name: Ask
  when: not steward_yes | bool
  ansible.builtin.pause: {prompt: Type yes to execute this plan}
  register: steward_answer
  run_once: true
- name: Stop without a yes
  when: not steward_yes | bool and steward_answer.user_input | default('') | trim | lower not in ['y', 'yes']
  ansible.builtin.fail: {msg: "The plan was not executed. Without a terminal: -e steward_yes=true"}
- name: Open the plan
  when: steward_is_first
  ansible.builtin.command: "{{ run }} start {{ resume if resuming else make }} {{ unattended }}"
  changed_when: true
- name: Wait for its code
  when: steward_is_first and joining != []
  ansible.builtin.command: "{{ run }} code {{ steward_selector }}"
  register: steward_opened
  no_log: true
  failed_when: false
  changed_when: false
- name: Report why the code cannot be read
  when: first.steward_opened.rc | default(0) == 2 and steward_is_first
  ansible.builtin.fail: {msg: "{{ steward_opened.stderr_lines }}"}
- name: Note its restore point
  when: [steward_is_first, kind == 'restore', not resuming, steward_opened.stdout | default('') != '']
  ansible.builtin.copy: {content: "{{ opened.plan }} {{ point | trim }}", dest: "{{ steward_note }}", mode: "0600"}
# Without the code, the first master's command has ended, and its output says why.
- name: Join the plan
  when: [joins, first.steward_opened.stdout != '', opened.kind == kind]
  block:
    # A host that an earlier run left out has missed the sharing of the backup's keys.
    - name: Find the late hosts
      when: resuming
      ansible.builtin.command: "{{ run }} now plan status {{ opened.plan }} {{ steward_selector }} -o json"
      delegate_to: "{{ steward_first }}"
      register: steward_status
      failed_when: false
      changed_when: false
    - name: Hand the code over
      ansible.builtin.import_tasks: hand_over.yml
      vars:
        files: "{{ (of_reader if late else {}) | combine({'plan-code': opened.code}) }}"
        late: >-
          {{ (steward_status.stdout | default('{}', true) | from_json).parties | default([])
             | selectattr('party', 'eq', steward_members[inventory_hostname].name)
             | selectattr('late', 'defined') | list }}
    - name: Start this host's part
      ansible.builtin.command: >-
        {{ run }} start {{ join }} {{ opened.plan }} {{ steward_selector }} --code-file plan-code {{ unattended }}
      register: steward_started
      changed_when: true
- name: Follow the plan
  ansible.builtin.include_tasks: follow.yml
- name: Show the result
  # A new member has tasks of its own.
  when: (steward_is_first or kind == 'member-replace') and steward_part.rc | default(1) == 0
  ansible.builtin.debug: {msg: "{{ steward_part.stdout_lines }}"}
