galaxy_info:
  role_name: threshold_hsm
  namespace: threshold_hsm
  author: Threshold HSM maintainers
  description: Installs a Threshold HSM cluster, and updates it one machine at a time.
  license: Apache-2.0
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: []
