- name: Check the variables
  ansible.builtin.assert:
    that: [steward_store != "", steward_recipients | length > 0]
    fail_msg: Set steward_store and steward_recipients.
    quiet: true
  run_once: true
- name: Check the files
  ansible.builtin.import_tasks: check_files.yml
  vars: {paths: ["{{ steward_s3_ca_file }}"]}
- name: Find the masters that are set up
  ansible.builtin.command: systemctl is-enabled stewardd
  register: steward_unit
  failed_when: false
  changed_when: false
  check_mode: false
# One that is set up leads, so that a new first host of the inventory does not replace the join code.
- name: Choose the first master
  ansible.builtin.set_fact:
    steward_first: >-
      {{ (ansible_play_hosts | map('extract', hostvars) | selectattr('steward_unit.rc', 'eq', 0)
         | map(attribute='inventory_hostname') | list + ansible_play_hosts) | first }}

- name: Set the masters up
  vars:
    flags: >-
      --store {{ steward_store | quote }} --ca-keys={{ steward_ca_keys | bool | lower }}
      {% if steward_s3_endpoint %}--s3-endpoint {{ steward_s3_endpoint | quote }}{% endif %}
      {% if steward_s3_region %}--s3-region {{ steward_s3_region | quote }}{% endif %}
      {% if steward_s3_ca_file %}--s3-ca-file {{ steward_dir }}/s3-ca{% endif %}
      {% if steward_s3_access_key_id %}--s3-keys-file {{ steward_dir }}/s3-keys{% endif %}
    setup: "{{ steward_run | join(' ') }} now setup {{ steward_selector }} --yes -o json"
    code: "{{ lookup('file', steward_code_path) if steward_code_path is file else '' }}"
  when: not ansible_check_mode
  # Ansible skips `always` after a fatal error. So each host here stops itself when another has failed.
  any_errors_fatal: false
  block:
    - name: Hand the daemon's keys over
      ansible.builtin.import_tasks: hand_over.yml
      vars:
        files:
          s3-keys: "{{ steward_s3_access_key_id }}\n{{ steward_s3_secret_access_key }}"
          s3-ca: "{{ steward_s3_ca_file and lookup('file', steward_s3_ca_file | expanduser | realpath) }}"
    - name: Set the first master up
      when: steward_is_first
      ansible.builtin.import_tasks: setup_first.yml
    - name: Stop without a first master
      when: hostvars[steward_first].steward_led.rc | default(1) != 0
      ansible.builtin.fail: {msg: "{{ steward_first }} is not set up."}
    - name: Check that there is a join code
      when: not steward_is_first and steward_unit.rc != 0 and steward_code_path is not file
      ansible.builtin.fail:
        msg: "{{ steward_code_path }} is missing. If the code is lost: -e steward_new_code=true"
    - name: Hand the join code over
      when: not steward_is_first
      ansible.builtin.import_tasks: hand_over.yml
      vars: {files: {join-code: "{{ code }}"}}
    - name: Join the other masters
      when: not steward_is_first
      ansible.builtin.shell: "{{ setup }} {{ flags }} {{ '--join --code-file join-code' if code else '' }}"
      throttle: 1
      register: steward_joined
      changed_when: steward_joined.rc == 0 and (steward_joined.stdout | from_json).changed
    - name: Pin nothing unless all have joined
      when: >-
        ansible_play_hosts_all | reject('eq', steward_first) | map('extract', hostvars)
        | map(attribute='steward_joined.rc', default=1) | select | list != []
      ansible.builtin.fail: {msg: Another master has not joined.}
    - name: Pin the masters' keys
      ansible.builtin.command: "{{ setup }} --pin"
      register: steward_pinned
      changed_when: steward_pinned.rc == 0 and (steward_pinned.stdout | from_json).changed
    - name: Keep the recovery card
      when: steward_is_first
      ansible.builtin.copy:
        content: "{{ (steward_pinned.stdout | from_json).recovery_card }}"
        dest: "{{ steward_card_path }}"
        mode: "0600"
        backup: true
      delegate_to: localhost
      become: false
    - name: Report etcds without backups
      ansible.builtin.debug:
        msg: "{{ item.etcd }} gets NO BACKUPS from this host: {{ item.reason }}. Mend that, and run setup.yml again."
      loop: "{{ (steward_pinned.stdout | from_json).etcds_left_out | default([]) }}"
      loop_control: {label: "{{ item.etcd }}"}
    - name: Report URLs that have not come back
      when: urls_missing | length > 0
      ansible.builtin.debug:
        msg: "This host lacks notification or ping URLs. Write them to: {{ urls_missing.values() | join(', ') }}"
      vars:
        answer: "{{ (steward_led if steward_is_first else steward_joined).stdout | default('{}', true) }}"
        urls_missing: "{{ (answer if answer is mapping else answer | from_json).urls_missing | default({}) }}"
    - name: Report that nobody prunes
      when: steward_is_first and retention.problem is defined
      ansible.builtin.debug:
        msg: "Old backups are not removed: {{ retention.problem }}. {{ retention.command | default('') }}"
      vars:
        retention: "{{ (steward_pinned.stdout | from_json).retention | default({}) }}"
  always:
    - name: Clean up
      ansible.builtin.import_tasks: clean.yml
