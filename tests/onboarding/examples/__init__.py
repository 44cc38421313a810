"""What a new user copies works: the commands in README.md, in other documents, and in the examples of `yeoul COMMAND --help`.

tests/run alone examples README.md     one document
tests/run alone examples help          the examples of the commands
tests/run alone examples symptoms      the messages that the troubleshooting guide quotes, with NIGHTLY=1
tests/run alone examples --page docs/questions.md      writes the printed output into the document and its translation
"""
