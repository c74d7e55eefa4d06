// What `peerd up` prints when members come and go.
#pragma once

#include <covey/peer.hpp>

namespace peerd {

/// Prints every change until the peer closes. `json`: an object per line.
covey::task<void> tell_changes(covey::peer& self, bool json);

}  // namespace peerd
