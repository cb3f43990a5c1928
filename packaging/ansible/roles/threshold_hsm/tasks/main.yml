# Without any_errors_fatal, the other hosts would continue after one host's check has found a mistake in the inventory.
- name: Install the hosts
  ansible.builtin.import_tasks: install.yml
  any_errors_fatal: true
