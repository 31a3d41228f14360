//! Ids of 16 bytes as text (RFC 9562). Foreign protocols write the ids of keys and of requests like this.

const GROUP_DIGITS: [usize; 5] = [8, 4, 4, 4, 12];

pub fn format(id: &[u8]) -> String {
    let digits = hex::encode(id);
    let mut rest = digits.as_str();
    let groups = GROUP_DIGITS.map(|count| {
        let group;
        (group, rest) = rest.split_at_checked(count).unwrap_or((rest, ""));
        group
    });
    groups.join("-")
}

pub fn parse(text: &str) -> Option<[u8; 16]> {
    if !text.split('-').map(str::len).eq(GROUP_DIGITS) {
        return None;
    }
    let mut id = [0; 16];
    hex::decode_to_slice(text.replace('-', ""), &mut id).ok()?;
    Some(id)
}
