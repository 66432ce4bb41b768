"""What a node needs besides the Python modules, and its installer. CONTRIBUTING.md has the steps for packagers.

The units and scripts are valid files with Debian's paths. `install` replaces those paths for another layout.
"""
