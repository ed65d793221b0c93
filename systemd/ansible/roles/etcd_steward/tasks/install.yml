- name: Install the package
  when: steward_package != ""
  vars:
    copy: /var/cache/etcd-steward{{ steward_package | splitext | last }}
  block:
    - name: Copy the package
      ansible.builtin.copy: {src: "{{ steward_package | expanduser | realpath }}", dest: "{{ copy }}", mode: "0644"}
    # The modules for apt and dnf want a repository, and the package needs nothing from one.
    - name: Install it, unless this version is installed
      ansible.builtin.shell: |
        package={{ copy | quote }}
        case $package in
        *.deb) LC_ALL=C dpkg --install --skip-same-version "$package" ;;
        *.rpm) rpm --quiet -q "$(rpm -qp "$package")" || { echo Setting up && rpm --upgrade "$package"; } ;;
        *) echo "steward_package must be a .deb or an .rpm" >&2 && exit 2 ;;
        esac
      register: steward_installed
      changed_when: "'Setting up' in steward_installed.stdout"
