- name: Stop without a plan
  when: first.steward_shown.rc | default(1) != 0
  ansible.builtin.fail: {msg: "{{ steward_first }} has made no plan."}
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
  ansible.builtin.command: "{{ run }} code"
  register: steward_opened
  no_log: true
  failed_when: false
  changed_when: false
# Without the code, the first master's command has ended, and its output says why.
- name: Join the plan
  when: [joins, first.steward_opened.stdout != '', opened.kind == kind]
  block:
    - name: Hand the code over
      ansible.builtin.import_tasks: hand_over.yml
      vars: {files: {plan-code: "{{ opened.code }}"}}
    - name: Start this host's part
      ansible.builtin.command: "{{ run }} start {{ join }} {{ opened.plan }} --code-file plan-code {{ unattended }}"
      register: steward_started
      changed_when: true
- name: Follow the plan
  ansible.builtin.include_tasks: follow.yml
- name: Show the result
  when: steward_is_first and steward_part.rc == 0
  ansible.builtin.debug: {msg: "{{ steward_part.stdout_lines }}"}
