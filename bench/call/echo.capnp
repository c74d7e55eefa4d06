# The interface that capnp.cpp calls.
@0x8ec41b0dbc0f958b;

interface Echo {
  echo @0 (body :Data) -> (body :Data);
}
