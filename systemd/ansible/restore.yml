- name: Restore the cluster
  hosts: "{{ groups.etcd | difference((steward_down | default('')).split(',')) | sort }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    steward_first: "{{ ansible_play_hosts_all[0] }}"
    down: >-
      {% for host in (steward_down | default('')).split(',') if host -%}
      {{ steward_members[host].name }}{{ '' if loop.last else ',' }}
      {%- endfor %}
    without: "{{ '--without %s --gone %s' % (down | quote, down | quote) if down else '' }}"
    point: >-
      {% if steward_to_time is defined %}--to-time {{ steward_to_time | quote }}{% endif %}
      {% if steward_to_revision is defined %}--to-revision {{ steward_to_revision | quote }}{% endif %}
  tasks:
    - name: Check the hosts
      when: ansible_play_hosts_all | union(absent) | symmetric_difference(groups.etcd) | length > 0
      ansible.builtin.fail:
        msg: "Leave hosts out with steward_down, not --limit. It takes these names: {{ groups.etcd | join(',') }}"
      vars:
        absent: "{{ (steward_down | default('')).split(',') | select | list }}"
      run_once: true
    # A mistyped name would restore the newest point.
    - name: Check the names of variables
      when: unknown != []
      ansible.builtin.fail:
        msg: "Unknown: {{ unknown | join(', ') }}. Choose the point with steward_to_time or steward_to_revision."
      vars:
        unknown: >-
          {{ query('varnames', '^steward.(to.|.*(time|rev))', '^(stew.*)?to.(time|revision)$')
             | difference(['steward_to_time', 'steward_to_revision', 'steward_timeout']) }}
      run_once: true
    # A relative time would mean a later moment after the question. And -e cuts a value at its first space.
    - name: Check the time
      when: steward_to_time is defined and steward_to_time | string is not match('\d{4}-\d\d-\d\d[T ]\d\d:')
      ansible.builtin.fail: {msg: "Write steward_to_time like 2026-12-27T13:30:00Z"}
      run_once: true
    - name: Check for API servers that the plan does not control
      when: apart != [] and not steward_api_servers_stopped | default(false) | bool
      ansible.builtin.fail:
        msg: "Stop the control plane on {{ apart | join(', ') }}, then add -e steward_api_servers_stopped=true"
      vars:
        apart: "{{ groups.kube_control_plane | default([]) | difference(groups.etcd) }}"
      run_once: true
    - name: Prepare
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: prepare}
      vars:
        way_on: >-
          {% if (ansible_play_hosts_all | difference(silent) | length) * 2 > groups.etcd | length -%}
          If etcd and the API server are down there, add
          -e steward_down={{ groups.etcd | difference(ansible_play_hosts_all) | union(silent) | join(',') }}
          {%- else -%}
          The others are no quorum. Bring hosts back, or on one master: steward restore plan --single
          {%- endif %}
    - name: Find the members
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: members}
    # The plan would notice only after it has stopped the others.
    - name: Stop if a host that is down answers
      when: alive != []
      ansible.builtin.fail:
        msg: "{{ alive | join(', ') }} still answers. Stop its etcd, or take its host out of steward_down."
      vars:
        alive: >-
          {{ (steward_down | default('')).split(',') | select | map('extract', steward_members)
             | selectattr('reachable', 'defined') | selectattr('reachable') | map(attribute='name') | list }}
      run_once: true
    - name: Restore
      ansible.builtin.import_role: {name: etcd_steward, tasks_from: plan}
      vars:
        kind: restore
        make: restore plan {{ point }} {{ steward_flags }}
        resume: restore run {{ steward_selector }}
        join: restore run {{ without }}
        joining: "{{ ansible_play_hosts_all[1:] }}"
        reader: "{{ steward_first }}"
        signs: false
