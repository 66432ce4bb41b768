"""The Debian package and the wheel, as users build and install them."""
