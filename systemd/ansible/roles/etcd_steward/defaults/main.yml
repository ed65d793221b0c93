# docs/start/ansible.md explains the playbooks. All paths are on the machine that runs Ansible.

# The deb or rpm of `make release`. Leave it empty if steward is installed in another way.
steward_package: ""

steward_store: ""
steward_s3_endpoint: ""
steward_s3_region: ""
steward_s3_ca_file: ""
# The daemon's keys, with the backup role.
steward_s3_access_key_id: ""
steward_s3_secret_access_key: ""
# Public keys, from `steward identity new`.
steward_recipients: []
# Whether the encrypted node kits include the keys of CAs.
steward_ca_keys: true

# Where the join code and the recovery card are kept.
steward_keep_dir: "{{ inventory_dir }}/credentials/etcd-steward"
# Replace a join code that is lost.
steward_new_code: false

# For restores and replacements: the age identity, and S3 keys with the roles backup and restore.
steward_identity_file: ""
steward_restore_access_key_id: "{{ steward_s3_access_key_id }}"
steward_restore_secret_access_key: "{{ steward_s3_secret_access_key }}"

# For a rotation, if the first master lacks the key of etcd's CA.
steward_ca_cert_file: ""
steward_ca_key_file: ""

# Further flags of the command that makes a plan, as typed in a shell. --cluster and --etcd reach every
# command, also in setup.yml.
steward_flags: ""
# Skip the question.
steward_yes: false
steward_timeout: 2h
