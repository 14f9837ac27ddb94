"""Runs each line of the input as an SQL statement, and prints its rows as one line of JSON."""

import json
import sqlite3
import sys

database = sqlite3.connect(":memory:")
for statement in sys.stdin.read().splitlines():
    print(json.dumps(database.execute(statement).fetchall()))
