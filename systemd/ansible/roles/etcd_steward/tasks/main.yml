- name: Install
  ansible.builtin.import_tasks: install.yml
- name: Set up
  ansible.builtin.import_tasks: setup.yml
