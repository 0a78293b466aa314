"""Commands that explain scheduling decisions and the history of servers."""
