// The bytes of objects over a fabric.
#pragma once

#include <covey/fabric/port.hpp>

#include <memory>
#include <vector>

namespace covey::fabric {

/// From now on large objects come over this port from other processes that have called this as well, with the same provider; from others as before.
/// Called once, before there are objects. Null: no longer.
/// A program that links covey::fabric needs this only to choose the port itself, which also allows unencrypted transfers.
void carry_objects(std::shared_ptr<const port> over);
/// The same with several ports of one provider, which share each large transfer. Throws errc::bad_argument for a null port, or for
/// different providers.
void carry_objects(std::vector<std::shared_ptr<const port>> over);

}  // namespace covey::fabric

#ifndef COVEY_COMPILED
#include <covey/fabric/impl/objects.ipp>
#endif
