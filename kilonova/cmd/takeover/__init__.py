"""Commands that take a cloud over from Nova, and give it back."""
