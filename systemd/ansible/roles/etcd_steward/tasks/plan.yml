# Runs a plan of the kind `kind`. steward_first makes it with the command `make`, or resumes it with `resume`.
# The hosts in `joining` run `join`. Only `reader` and late hosts get the identity and the keys that read backups.
- name: Run the plan
  vars:
    run: "{{ steward_run | join(' ') }}"
    first: "{{ hostvars[steward_first] }}"
    resuming: "{{ first.steward_open.rc == 0 and (first.steward_open.stdout | from_json).kind == kind }}"
    opened: "{{ first.steward_opened.stdout | from_json }}"
    joins: "{{ inventory_hostname in joining }}"
    exits: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='steward_part.rc', default=0) | list }}
    unattended: --yes --timeout {{ steward_timeout | quote }}
    of_reader:
      restore-keys: "{{ steward_restore_access_key_id }}\n{{ steward_restore_secret_access_key }}"
      identity: "{{ steward_identity_file and lookup('file', steward_identity_file | expanduser | realpath) }}"
      ca-cert: "{{ signs and lookup('file', steward_ca_cert_file | expanduser | realpath) or '' }}"
      ca-key: "{{ signs and lookup('file', steward_ca_key_file | expanduser | realpath) or '' }}"
  # Ansible skips `always` after a fatal error. So each host here stops itself when another has failed.
  any_errors_fatal: false
  block:
    - name: Hand the secrets over
      ansible.builtin.import_tasks: hand_over.yml
      vars:
        files: "{{ of_reader if inventory_hostname == reader else of_others }}"
        of_others:
          restore-keys: "{{ steward_s3_access_key_id }}\n{{ steward_s3_secret_access_key }}"
    - name: Show the plan, and ask
      when: steward_is_first
      ansible.builtin.import_tasks: ask.yml
    # Also with --check: at the question, even a skipped one, a failed host would be a fatal error.
    - name: Stop without a plan
      when: first.steward_shown.rc | default(1) != 0
      ansible.builtin.fail: {msg: "{{ steward_first }} has made no plan."}
    - name: Execute the plan
      when: not ansible_check_mode
      ansible.builtin.import_tasks: execute.yml
  always:
    - name: Clean up
      ansible.builtin.import_tasks: clean.yml
