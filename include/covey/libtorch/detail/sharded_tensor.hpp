// What a program sees of a sharded parameter, gradient or optimizer state: a tensor with the shape of the whole and no readable elements.
// libtorch's dispatcher runs its element-wise operations on this rank's piece. All other operations throw errc::bad_argument.
#pragma once

#include <covey/libtorch/detail/piece.hpp>

namespace covey::libtorch::detail {

/// Returns a sharded tensor that has the layout of `like`, and `memory` as its piece.
at::Tensor make_sharded(const at::Tensor& memory, const piece& like);
/// Returns null for a tensor that is whole.
piece* piece_of(const at::Tensor& tensor);
/// Returns the piece of a sharded tensor with its padding, and any other tensor as it is.
at::Tensor local_part(const at::Tensor& tensor);
/// The same without the padding.
at::Tensor local_elements(const at::Tensor& tensor);
/// Makes a whole parameter sharded. Throws errc::bad_argument if it is the piece of another rank or team.
void keep_piece(const at::Tensor& parameter, std::size_t rank, std::size_t ranks);
/// Returns the gradient. If the program has given a whole one to a sharded parameter, it is sharded first.
const at::Tensor& gradient_of(const at::Tensor& parameter);

template <class Storage>
concept lockable_storage = requires(Storage& storage) { storage.clear_data_ptr_access_error_msg_(); };

/// Makes every access to the elements of a tensor throw with this message. Null allows it again.
template <class Storage = c10::StorageImpl>
void set_access_error(const at::Tensor& tensor, [[maybe_unused]] const char* message) {
    [[maybe_unused]] Storage* const storage = tensor.storage().unsafeGetStorageImpl();
    if constexpr (lockable_storage<Storage>) {
        if (message == nullptr) return storage->clear_data_ptr_access_error_msg_();
        storage->release_data_and_set_meta_custom_data_ptr_error_msg_(message);  // despite its name, it frees nothing
    }
}

}  // namespace covey::libtorch::detail
