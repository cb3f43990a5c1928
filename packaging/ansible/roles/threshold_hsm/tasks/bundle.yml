# As its owner, who could make it a link to one of root's files.
- name: Read the bundle, which has no secrets
  ansible.builtin.command:
    argv:
      [runuser, -u, "{{ thsm_admin }}", --, base64, -w0, "{{ thsm_cluster_dir }}/cluster.bundle"]
  register: thsm_read
  changed_when: false
